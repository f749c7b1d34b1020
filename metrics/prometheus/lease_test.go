package metrics_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/mem"
)

func TestLeasesShowWhoLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, err := mem.NewNetwork().Join("a")
		require.NoError(t, err)
		defer node.Close()
		host, err := raft.NewHost(raft.HostConfig{Transport: node})
		require.NoError(t, err)
		defer host.Close()
		leases, err := lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{"a"}})
		require.NoError(t, err)
		defer leases.Close()
		c := metrics.New()
		require.NoError(t, c.Add("shop", leases, host))

		_, err = leases.Acquire(t.Context(), "order/42")
		require.NoError(t, err)
		require.NoError(t, leases.Lead(t.Context(), "compactor", func(context.Context, lease.Token) error {
			page := text(t, c)
			require.Contains(t, page, `parley_lease_leader{lease="compactor",name="shop"} 1`)
			require.Contains(t, page, `parley_lease_group_held{name="shop"} 2`)
			require.Contains(t, page, `parley_lease_group_sessions{name="shop"} 1`, "the record of the TTL is no process")
			return nil
		}))
		_, err = leases.Once(t.Context(), "report", time.Now(), func(context.Context, time.Time, lease.Token) error { return errBroken })
		require.ErrorIs(t, err, errBroken)
		page := text(t, c)
		require.NotContains(t, page, "parley_lease_leader")
		require.Contains(t, page, `parley_lease_jobs_failed_total{name="shop"} 1`)
		require.Contains(t, page, `parley_lease_held{name="shop"} 1`)
		require.Contains(t, page, `parley_lease_acquired_total{name="shop"} 3`)
		require.Contains(t, page, `parley_lease_lost_total{name="shop"} 0`)
		require.Contains(t, page, `parley_lease_paused{name="shop"} 0`)
	})
}
