package regions

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/tcp"
)

// Other traffic holds up the writes for c beyond their timeout. The small ones travel in batches.
func TestASlowOwnerGetsConfirmedWrites(t *testing.T) {
	const writes = 20
	for size, otherSize := range map[int]int{100: 30_000, 50_000: 1e6} {
		onNetwork(t, link{70 * ms, 10}, func(t *testing.T, w *network) {
			start := func(tr *tcp.Transport) *quorum.Store {
				s := must(quorum.Start(quorum.Config{Transport: tr, Ring: threeOwners(), Storage: quorum.NewMemory(), RepairInterval: time.Hour}))
				w.closeLater(s.Close)
				return s
			}
			tr := w.join("a")
			writer, slow := start(tr), start(w.join("c"))
			w.setUp(start(w.join("b")).Ready)
			pause(10 * time.Second)
			for range 6e6 / otherSize {
				require.NoError(t, tr.Send("c", "other", make([]byte, otherSize)))
			}
			results := make(chan error)
			for i := range writes {
				go func() { results <- errOf(writer.Put(t.Context(), fmt.Sprint(i), make([]byte, size), quorum.Version{})) }()
			}
			for range writes {
				require.NoError(t, <-results)
			}
			pause(10 * time.Second)
			require.Equal(t, writes, slow.Stats().Keys, "values of %d bytes", size)
			require.Zero(t, slow.Stats().Copied, "by repair")
		})
	}
}

// Another service fills all links of the seed for 10 s, while a member joins.
func TestGossipBesideLargeMessages(t *testing.T) {
	onNetwork(t, hardestLink, func(t *testing.T, w *network) {
		var members []*gossip.Cluster
		start := func(tr *tcp.Transport) {
			values := map[string]string{"k": strings.Repeat("x", gossip.MaxValues-1)}
			m := must(gossip.Start(gossip.Config{Transport: tr, Seeds: []string{"seed"}, Values: values}))
			w.closeLater(m.Close)
			require.NoError(t, within(5*time.Second, m.Ready))
			members = append(members, m)
		}
		seed := w.join("seed")
		start(seed)
		for _, name := range names {
			start(w.join(name))
		}
		pause(15 * time.Second)
		added := w.join("new")
		for _, name := range append([]string{"new"}, names...) {
			for range 3 {
				require.NoError(t, seed.Send(name, "other", make([]byte, fullMessage)))
			}
		}
		before := members[0].Status().Refutations
		start(added)
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		for e := range members[1].Events(ctx) {
			require.Equal(t, gossip.Joined, e.Kind, e.Member.Name)
		}
		require.Equal(t, before, members[0].Status().Refutations)
	})
}
