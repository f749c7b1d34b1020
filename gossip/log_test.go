package gossip_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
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
