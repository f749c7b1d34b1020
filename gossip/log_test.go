package gossip_test

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/transport/mem"
)

// A slowLog takes an hour for each line.
type slowLog struct{ text strings.Builder }

func (l *slowLog) Write(line []byte) (int, error) {
	time.Sleep(time.Hour)
	return l.text.Write(line)
}

func TestNodeAnswersWhileItsLogBlocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := mem.NewNetwork()
		a, err := network.Join("a")
		require.NoError(t, err)
		defer a.Close()
		b, err := network.Join("b")
		require.NoError(t, err)
		defer b.Close()

		var log slowLog
		logger := slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn}))
		seed, err := gossip.Start(gossip.Config{Transport: a, Seeds: []string{"a"}, Logger: logger})
		require.NoError(t, err)
		defer seed.Close()
		require.NoError(t, b.Send("a", gossip.DefaultService, nil))
		member, err := gossip.Start(gossip.Config{Transport: b, Seeds: []string{"a"}})
		require.NoError(t, err)
		defer member.Close()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		require.NoError(t, member.Ready(ctx))
		require.NoError(t, member.Leave(ctx))
		require.NoError(t, seed.Close())
		require.Contains(t, log.text.String(), "gossip: a node sent a", "Close waits for the logger")
	})
}

func TestLogHasAnAddressOnlyIfTheMemberHasOne(t *testing.T) {
	for _, test := range []struct{ name, address, want string }{
		{"with an address", "10.0.0.1:7946", `msg="gossip: member joined" member=a address=10.0.0.1:7946`},
		{"without an address", "", `msg="gossip: member joined" member=a`},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, err := mem.NewNetwork().Join("a")
				require.NoError(t, err)
				defer a.Close()

				var log strings.Builder
				logger := slog.New(slog.NewTextHandler(&log, nil))
				cluster, err := gossip.Start(gossip.Config{Transport: a, Seeds: []string{"a"}, Address: test.address, Logger: logger})
				require.NoError(t, err)
				synctest.Wait()
				require.NoError(t, cluster.Close())
				require.Contains(t, log.String(), test.want+"\n")
			})
		})
	}
}

func TestDefaultLogHasOnlyFailures(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, network := logtest.CaptureDefault(t), mem.NewNetwork()
		var clusters []*gossip.Cluster
		for i := range 10 {
			node, err := network.Join(fmt.Sprint("n", i))
			require.NoError(t, err)
			defer node.Close()
			cluster, err := gossip.Start(gossip.Config{Transport: node, Seeds: []string{"n0"}})
			require.NoError(t, err)
			defer cluster.Close()
			require.NoError(t, cluster.Ready(t.Context()))
			clusters = append(clusters, cluster)
		}
		time.Sleep(time.Minute)
		require.NoError(t, clusters[9].Leave(t.Context()))
		require.NoError(t, clusters[9].Close())
		time.Sleep(time.Minute)
		require.Empty(t, log.Lines(), "joins and a departure are no failures")

		require.NoError(t, clusters[8].Close())
		time.Sleep(time.Minute)
		lines := log.Lines()
		require.Equal(t, 8, strings.Count(strings.Join(lines, "\n"), `msg="gossip: member failed" member=n8`))
		require.LessOrEqual(t, len(lines), 2*8, "each node may also log its suspicion")
		time.Sleep(30 * time.Minute)
		require.Equal(t, lines, log.Lines())
	})
}
