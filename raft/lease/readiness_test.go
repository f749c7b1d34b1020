package lease

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// One call of the check ignores its context and hangs, like a ping on a half-open connection.
func TestCheckThatHangsCostsOnlyOneSession(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		var hangs atomic.Bool
		end := make(chan struct{})
		check := func(context.Context) error {
			if hangs.Swap(false) {
				<-end
			}
			return nil
		}
		host, err := raft.NewHost(raft.HostConfig{Transport: w.Join("a")})
		require.NoError(t, err)
		defer host.Close()
		l, err := Start(host, Config{Storage: raft.NewMemoryStorage(), Voters: []string{"a"}, TTL: testTTL, CheckReady: check})
		require.NoError(t, err)
		defer l.Close()
		defer close(end)

		held, err := l.Acquire(t.Context(), "x")
		require.NoError(t, err)
		hangs.Store(true)
		<-held.Context().Done()
		_, err = l.AcquireWithin(t.Context(), "x", 2*testTTL)
		require.NoError(t, err)
	})
}
