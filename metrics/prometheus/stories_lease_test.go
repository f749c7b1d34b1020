package metrics_test

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
)

// leaseStories lists the stories of processes that refuse leases.
var leaseStories = []story{
	{name: "two standbys refuse leases", run: func(m *monitor) {
		runs := startJob(m, func(node string) bool { return node != "a" })
		time.Sleep(20 * time.Minute)
		require.GreaterOrEqual(m.T(), runs.Load(), int64(19))
	}},
	{name: "all processes refuse leases", alerts: []string{"ParleyLeasesPaused"}, run: func(m *monitor) {
		var broken atomic.Bool
		runs := startJob(m, func(string) bool { return broken.Load() })
		time.Sleep(2 * time.Minute)
		broken.Store(true)
		time.Sleep(time.Minute)
		before := runs.Load()
		time.Sleep(16 * time.Minute)
		require.Equal(m.T(), before, runs.Load())
		broken.Store(false)
		time.Sleep(2 * time.Minute)
		require.Greater(m.T(), runs.Load(), before)
	}},
}

// startJob runs a job of each minute in three processes, whose CheckReady fails while refuses says so.
// It returns the number of runs.
func startJob(m *monitor, refuses func(node string) bool) *atomic.Int64 {
	var runs atomic.Int64
	for _, name := range voters {
		checkReady := func(context.Context) error {
			if refuses(name) {
				return errBroken
			}
			return nil
		}
		host := closed(m.World, must(raft.NewHost(raft.HostConfig{Transport: m.Join(name)})))
		leases := closed(m.World, must(lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: voters, CheckReady: checkReady})))
		require.NoError(m.T(), m.watch(name).Add("shop", leases))
		m.tasks.Go(func() {
			_ = leases.Every(m.ctx, "invoices", time.Minute, func(context.Context, time.Time, lease.Token) error {
				runs.Add(1)
				return nil
			})
		})
	}
	return &runs
}
