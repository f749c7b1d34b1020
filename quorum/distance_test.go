package quorum_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/vclock"
)

const farRoundTrip = 250 * time.Millisecond

func farLink(mbit int64) sim.Faults {
	return sim.Faults{Delay: sim.Constant(farRoundTrip / 2), Bandwidth: mbit * 1e6 / 8}
}

// A keyGroup is keys that follow each other in an export.
type keyGroup struct{ keys, keySize, valueSize int }

// An export is sorted by key, so large values can follow many small ones.
func TestImportLeavesRoomWhenItsValuesGrow(t *testing.T) {
	small := keyGroup{256, 10, 100}
	t.Run("10 Mbit", func(t *testing.T) { putDuringImport(t, 10, small, keyGroup{100, 10, 50_000}) })
	t.Run("2 Mbit", func(t *testing.T) { putDuringImport(t, 2, small, keyGroup{100, 10, 10_000}) })
	t.Run("long keys", func(t *testing.T) { putDuringImport(t, 1, small, keyGroup{256, 1000, 0}) })
	for _, mbit := range []int64{2, 3} {
		t.Run(fmt.Sprint("again at ", mbit, " Mbit"), func(t *testing.T) {
			putDuringImport(t, mbit, keyGroup{40, 10, 20_000}, keyGroup{150, 10, 100}, keyGroup{40, 10, 50_000})
		})
	}
}

func putDuringImport(t *testing.T, mbit int64, groups ...keyGroup) {
	onSimulatedCluster(t, func(w *sim.World, a *quorum.Store) {
		t := w.T()
		for position, group := range groups {
			for i := range group.keys {
				name := fmt.Sprintf("%d%0*d", position, group.keySize-1, i)
				_, err := a.Put(t.Context(), name, make([]byte, group.valueSize), quorum.Version{})
				require.NoError(t, err)
			}
		}
		var export bytes.Buffer
		_, err := a.Export(t.Context(), &export)
		require.NoError(t, err)
		setLinksOfA(w, farLink(mbit))
		imported := make(chan error, 1)
		go func() {
			_, err := a.Import(t.Context(), &export)
			imported <- err
		}()
		for len(imported) == 0 {
			_, err := a.Put(t.Context(), "other", nil, quorum.Version{})
			require.NoError(t, err)
		}
		require.NoError(t, <-imported)
	})
}

func TestHintsUseALinkWithoutBlockingIt(t *testing.T) {
	for _, test := range []struct {
		mbit  int64
		limit time.Duration
	}{{10, 10 * time.Second}, {100, 3 * time.Second}} {
		simulate(t, quorum.Config{Service: quorum.DefaultSiblingsService}, func(t *testing.T, c *world) {
			c.stop("c", false)
			c.stop("a", false)
			var sender transport.Transport
			c.Restart("a", func(tr *sim.Transport) {
				sender = tr
				c.start(tr)
			})
			c.wait(5 * time.Second)
			a := c.carts["a"]
			for i := range 100 {
				require.NoError(t, a.Put(t.Context(), key(i), make([]byte, 50_000), vclock.Clock{}))
			}
			c.wait(5 * time.Second)
			require.EqualValues(t, 100, a.Stats().Hints)
			c.Link("a", "c").Set(farLink(test.mbit))
			c.Link("c", "a").Set(farLink(test.mbit))
			c.Restart("c", func(tr *sim.Transport) {
				tr.Serve("ping", func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
				c.start(tr)
			})
			for began := time.Now(); a.Stats().Hints > 0; {
				require.Less(t, time.Since(began), test.limit)
				_, err := sender.Call(c.within(time.Second), "c", "ping", nil)
				require.NoError(t, err)
			}
		})
	}
}

// With this number of keys, most leaves of the tree have two or three.
func TestAFarCopyOfSparseRangesNeedsFewRoundTrips(t *testing.T) {
	const keys = 10_000
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.stop("b", false)
		c.stop("c", false)
		value := record(0, "v")
		c.editStorage("a", func(m *quorum.Memory) {
			for i := range keys {
				_ = m.Put(key(i), value)
			}
		})
		setLinksOfA(c.World, farLink(100))
		c.restart("c")
		trips := 0
		for ; c.nodes["c"].Stats().Keys < keys; trips++ {
			c.wait(farRoundTrip)
		}
		require.LessOrEqual(t, trips, 12)
	})
}
