package metrics_test

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/transport/mem"
)

func TestReplicate(t *testing.T) {
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	flags, err := replicate.Start(crdt.NewEWFlag, replicate.Config{Transport: node, Service: "flags", Peers: []string{"b"}})
	require.NoError(t, err)
	defer flags.Close()
	defer flags.SetPeers(nil) // or Close would wait for b
	require.NoError(t, flags.Update(t.Context(), "dark", func(f *crdt.EWFlag) { f.Enable() }))
	collector := metrics.New()
	require.NoError(t, collector.Add("flags", flags))
	text, err := testutil.CollectAndFormat(collector, expfmt.TypeTextPlain, "parley_replicate_values", "parley_replicate_ready")
	require.NoError(t, err)
	require.Contains(t, string(text), `parley_replicate_values{name="flags"} 1`)
	require.Contains(t, string(text), `parley_replicate_ready{name="flags"} 0`)
	problems, err := testutil.CollectAndLint(collector)
	require.NoError(t, err)
	require.Empty(t, problems)
}
