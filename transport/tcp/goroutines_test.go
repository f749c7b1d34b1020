package tcp_test

import (
	"crypto/tls"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

var bubbleName = regexp.MustCompile(`synctest bubble \d+\b`)

// countGoroutines returns how many goroutines of the simulation run code of package tcp, once all are blocked.
func countGoroutines(w *sim.World) (count int) {
	w.Wait()
	buffer := make([]byte, 4<<20)
	stacks := strings.Split(string(buffer[:runtime.Stack(buffer, true)]), "\n\n")
	own := bubbleName.FindString(stacks[0])
	for _, stack := range stacks {
		if bubbleName.FindString(stack) == own && strings.Contains(stack, "/transport/tcp.") {
			count++
		}
	}
	return count
}

// joinWithTLS starts the nodes a and b. verify, if not nil, is the VerifyConnection of a.
func joinWithTLS(w *sim.World, config tcp.Config, verify func(tls.ConnectionState) error) (a, b *simulatedNode) {
	authority, err := tcp.NewAuthority()
	require.NoError(w.T(), err)
	config.TLS = issueTLS(w.T(), authority, "a")
	config.TLS.VerifyConnection = verify
	a = joinSimulation(w, "a", config, unlimitedPace)
	config.TLS = issueTLS(w.T(), authority, "b")
	return a, joinSimulation(w, "b", config, unlimitedPace)
}

// Each round is a burst on both streams, and then five hours of pings.
func TestIdleSocketHasOnlyItsReader(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1, Limit: 24 * time.Hour, Trace: 1}, func(w *sim.World) {
		t := w.T()
		a, b := joinWithTLS(w, tcp.Config{KeepAlive: time.Hour, StallTimeout: time.Hour, IdleTimeout: 24 * time.Hour}, nil)
		var received atomic.Int64
		b.Receive("small", func(string, []byte) { received.Add(1) })
		b.Receive("large", func(string, []byte) { received.Add(1) })
		unconnected := countGoroutines(w)
		const sockets = 4 // both ends of both streams
		for range 3 {
			received.Store(0)
			var senders sync.WaitGroup
			for range 100 {
				senders.Go(func() {
					if err := a.Send("b", "small", make([]byte, 1000)); err != nil {
						t.Error(err)
					}
				})
			}
			require.NoError(t, a.Send("b", "large", make([]byte, 100_000)))
			senders.Wait()
			time.Sleep(time.Minute)
			require.EqualValues(t, 101, received.Load())
			require.Equal(t, unconnected+sockets+2, countGoroutines(w), "the two writers of a wait for more")
			time.Sleep(5 * time.Hour)
			require.Equal(t, unconnected+sockets, countGoroutines(w))
		}
		require.EqualValues(t, 1, peerStats(a.Transport, "b").Connects)

		require.NoError(t, a.Send("b", "small", nil))
		began := time.Now()
		require.NoError(t, a.Close())
		require.NoError(t, b.Close())
		require.Less(t, time.Since(began), time.Second, "Close waits for no timer")
		require.EqualValues(t, 102, received.Load(), "Close waits for the new writer")
		require.Zero(t, countGoroutines(w))
	})
}

func TestSlowCheckOfTrustDelaysCloseButNoPing(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1, Trace: 1}, func(w *sim.World) {
		t := w.T()
		const keepAlive = time.Second
		var isSlow atomic.Bool
		var running atomic.Int64
		a, b := joinWithTLS(w, tcp.Config{KeepAlive: keepAlive}, func(tls.ConnectionState) error {
			if isSlow.Load() {
				running.Add(1)
				defer running.Add(-1)
				time.Sleep(20 * keepAlive)
			}
			return nil
		})
		require.NoError(t, a.Send("b", "greeting", nil))
		time.Sleep(keepAlive / 2)
		isSlow.Store(true)
		time.Sleep(10 * keepAlive)
		require.True(t, peerStats(b.Transport, "a").Up)
		require.EqualValues(t, 1, running.Load(), "checks do not overlap")
		require.NoError(t, a.Close())
		require.Zero(t, running.Load())
	})
}
