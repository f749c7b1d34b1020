package metrics_test

import (
	"crypto/ed25519"
	"testing"

	"github.com/prometheus/client_golang/prometheus/testutil"
	"github.com/prometheus/common/expfmt"
	"github.com/stretchr/testify/require"

	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

func TestPBFTNodeWithoutItsPeers(t *testing.T) {
	d, err := mem.NewNetwork().Join("d")
	require.NoError(t, err)
	defer d.Close()
	config := pbft.Config{Transport: d, Storage: raft.NewMemoryStorage(), StateMachine: struct{ raft.StateMachine }{}}
	config.Group = pbft.Group{Name: "ledger", Members: map[string]ed25519.PublicKey{}}
	for _, name := range []string{"a", "b", "c", "d"} {
		config.Group.Members[name], config.Key, err = ed25519.GenerateKey(nil)
		require.NoError(t, err)
	}
	node, err := pbft.Start(config)
	require.NoError(t, err)
	defer node.Close()

	collector := metrics.New()
	require.NoError(t, collector.Add("ledger", node))
	text, err := testutil.CollectAndFormat(collector, expfmt.TypeTextPlain, "parley_pbft_ready", "parley_pbft_problem")
	require.NoError(t, err)
	require.Contains(t, string(text), `parley_pbft_ready{name="ledger"} 0`)
	require.Contains(t, string(text), `parley_pbft_problem{name="ledger"} 1`)
	problems, err := testutil.CollectAndLint(collector)
	require.NoError(t, err)
	require.Empty(t, problems)
}
