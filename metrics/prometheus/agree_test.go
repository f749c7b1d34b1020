package metrics_test

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/internal/ops/diagnose"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A fault breaks real parts in the simulator.
type fault struct {
	name  string
	kinds []diagnose.Kind // that it causes at least; the first one is the first in the status
	// cause returns the node to look at, and the function that ends the fault. That is nil if only a restart does.
	cause func(w *sim.World) (o observer, end func())
}

func TestEachKindOfProblemIsInTheStatusAndInAScrape(t *testing.T) {
	var covered []diagnose.Kind
	for _, f := range slices.Concat(serviceFaults, partFaults) {
		covered = append(covered, f.kinds...)
		t.Run(f.name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				o, end := f.cause(w)
				o.await(f.kinds...)
				if end != nil {
					end()
					o.await()
				}
			})
		})
	}
	require.ElementsMatch(t, diagnose.Kinds(), slices.Compact(slices.Sorted(slices.Values(covered))))
}

func TestSilentMembersOfManyGroupsDelayAScrapeOnlyOnce(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, collector := w.T(), metrics.New()
		host := closed(w, must(raft.NewHost(raft.HostConfig{Transport: w.Join("a")})))
		require.NoError(t, collector.Add("host", host))
		const groups = 20 // more than a scrape asks of one host
		for i := range groups {
			name := fmt.Sprint("shard-", i)
			config := raft.Config{Group: name, Storage: raft.NewMemoryStorage(), StateMachine: &stateMachine{}, Voters: []string{"a", "b", "c"}, Logger: quiet}
			require.NoError(t, collector.Add(name, must(host.Start(config))))
		}
		began := time.Now()
		scrape := text(t, collector) // scrapes twice
		require.LessOrEqual(t, time.Since(began), 2*3*time.Second)
		require.Equal(t, groups, strings.Count(scrape, `kind="no_leader",name="host"`))
	})
}

// An observer has a status page and a collector for the same parts.
type observer struct {
	t        *testing.T
	page     *admin.Handler
	registry *prometheus.Registry
}

func observe(t *testing.T, parts []admin.Part, sources ...any) observer {
	collector := metrics.New()
	require.NoError(t, collector.Add("service", sources...))
	o := observer{t, must(admin.New(admin.Config{}, parts...)), prometheus.NewPedanticRegistry()}
	require.NoError(t, o.registry.Register(collector))
	return o
}

// await waits until the status and a scrape have the same kinds of problems, with the given ones among them.
// Without arguments, it waits until both have none.
func (o observer) await(want ...diagnose.Kind) {
	o.t.Helper()
	for deadline := time.Now().Add(90 * time.Second); ; time.Sleep(2 * time.Second) {
		problems, scraped := o.problems(), o.scrapedKinds()
		shown := map[diagnose.Kind]bool{}
		for _, p := range problems {
			shown[diagnose.Kind(p.Kind)] = true
		}
		found := len(want) == 0 && len(problems) == 0
		if len(want) > 0 && len(problems) > 0 {
			found = problems[0].Kind == string(want[0]) && !slices.ContainsFunc(want, func(k diagnose.Kind) bool { return !shown[k] })
		}
		if found && maps.Equal(shown, scraped) {
			o.t.Logf("%s", must(json.MarshalIndent((&adminapi.Status{Problems: problems}).View(0).Problems, "", "  ")))
			return
		}
		require.False(o.t, time.Now().After(deadline), "want %v\nstatus: %+v\nscrape: %v", want, problems, scraped)
	}
}

func (o observer) problems() []adminapi.Problem {
	w := httptest.NewRecorder()
	o.page.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/"+adminapi.PathStatus, nil))
	var status adminapi.Status
	require.NoError(o.t, json.Unmarshal(w.Body.Bytes(), &status))
	return status.Problems
}

func (o observer) scrapedKinds() map[diagnose.Kind]bool {
	families, err := o.registry.Gather()
	require.NoError(o.t, err)
	kinds := map[diagnose.Kind]bool{}
	for _, family := range families {
		for _, series := range family.GetMetric() {
			for _, label := range series.GetLabel() {
				if family.GetName() == "parley_problem" && label.GetName() == "kind" {
					kinds[diagnose.Kind(label.GetValue())] = true
				}
			}
		}
	}
	return kinds
}

var quiet = slog.New(slog.DiscardHandler)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// closed closes a value at the end of the test. After a fault, Close may fail.
func closed[C io.Closer](w *sim.World, c C) C {
	w.T().Cleanup(func() { _ = c.Close() })
	return c
}
