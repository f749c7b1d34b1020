package metrics_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/crdt/replicate"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft/lease"
)

const listHeader = `# Metrics

This list is written from a scrape of the [collector](doc.go), by ` + "`go test -run List -update`" + `. Every metric also has the label ` + "`name`" + `, which is the name that you gave to the collector. A value that was not measured has no series.

| Metric | Type | Labels | Meaning |
|---|---|---|---|
`

type withDisk struct{}

func (withDisk) DiskSpace() (free, total uint64, err error) { return 1 << 30, 1 << 31, nil }

type acceptingProposer struct{}

func (acceptingProposer) Propose(context.Context, []byte) ([]byte, error) { return nil, nil }

type caughtUp struct{ stats[replicate.Stats] }

func (caughtUp) Status() replicate.Status {
	return replicate.Status{Peers: []replicate.PeerStatus{{CaughtUp: time.Unix(5e9, 0)}}}
}

// listOf returns the page that lists the metrics of a scrape.
func listOf(t *testing.T, c *metrics.Collector) string {
	registry := prometheus.NewRegistry()
	require.NoError(t, registry.Register(c))
	families, err := registry.Gather()
	require.NoError(t, err)
	var list strings.Builder
	list.WriteString(listHeader)
	for _, family := range families {
		var labels []string
		for _, series := range family.GetMetric() {
			for _, label := range series.GetLabel() {
				if label.GetName() != "name" {
					labels = append(labels, "`"+label.GetName()+"`")
				}
			}
		}
		slices.Sort(labels)
		fmt.Fprintf(&list, "| `%s` | %s | %s | %s |\n",
			family.GetName(), strings.ToLower(family.GetType().String()), strings.Join(slices.Compact(labels), ", "), family.GetHelp())
	}
	return list.String()
}

// metricsInSource returns the names with which the code of the collector writes a metric.
func metricsInSource(t *testing.T) (names []string) {
	files, err := filepath.Glob("*.go")
	require.NoError(t, err)
	call := regexp.MustCompile(`\b(?:counter|seconds|gauge|flag|histogram)\("(\w+)",`)
	for _, file := range files {
		code, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, match := range call.FindAllStringSubmatch(string(code), -1) {
			if strings.HasPrefix(match[0], "histogram") {
				match[1] = "raft_" + match[1] + "_duration_seconds"
			}
			names = append(names, "parley_"+match[1])
		}
	}
	return names
}

func TestListHasAllMetrics(t *testing.T) {
	c := filledCollector(t)
	require.NoError(t, errors.Join(
		c.Add("more", stats[cache.Stats]{}, stats[lease.Stats]{}, manyTables{}, status[pbft.Status, pbft.Stats]{}, caughtUp{}),
		c.Add("disks", struct {
			status[quorum.Status, quorum.Stats]
			withDisk
		}{}, struct {
			fixedLog
			withDisk
		}{}),
	))
	c.Storage("more", nil)
	_, err := c.Proposer("more", acceptingProposer{}).Propose(t.Context(), nil)
	require.NoError(t, err)

	got := listOf(t, c)
	names := metricsInSource(t)
	require.NotEmpty(t, names)
	for _, name := range names {
		require.True(t, strings.Contains(got, "`"+name+"`"), "no source of this test has the metric %s", name)
	}
	if *update {
		require.NoError(t, os.WriteFile("METRICS.md", []byte(got), 0o600))
	}
	want, err := os.ReadFile("METRICS.md")
	require.NoError(t, err)
	require.Equal(t, string(want), got, "if the change is intended, run the test with -update")
}
