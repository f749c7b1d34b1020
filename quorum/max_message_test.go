package quorum_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// The lowest MaxMessage that the comment of Config.Transport allows.
const (
	messageOfStore    = 64 << 10
	messageOfSiblings = 2110 << 10
)

type unwrapper struct{ transport.Transport }

func (u unwrapper) Unwrap() transport.Transport { return u.Transport }

func TestTheStartRefusesAMaxMessageThatBlocksRepair(t *testing.T) {
	for need, start := range map[int]func(quorum.Config) (node, error){
		messageOfStore:    func(c quorum.Config) (node, error) { return quorum.Start(c) },
		messageOfSiblings: func(c quorum.Config) (node, error) { return quorum.StartSiblings(c) },
	} {
		requireRefusal := func(t *testing.T, tr transport.Transport) {
			for _, tr := range []transport.Transport{tr, unwrapper{tr}} {
				_, err := start(quorum.Config{Transport: tr, Ring: newRing(t, abc...), Storage: quorum.NewMemory()})
				require.ErrorIs(t, err, quorum.ErrInvalid)
				require.ErrorContains(t, err, fmt.Sprintf("MaxMessage of %d: must have at least %d", need-1, need))
			}
		}
		t.Run(fmt.Sprint("sim ", need), func(t *testing.T) {
			sim.Run(t, sim.Config{MaxMessage: need - 1}, func(w *sim.World) { requireRefusal(w.T(), w.Join("a")) })
		})
		t.Run(fmt.Sprint("tcp ", need), func(t *testing.T) {
			tr, err := tcp.Listen("a", "127.0.0.1:0", tcp.Config{Plaintext: true, MaxMessage: need - 1})
			require.NoError(t, err)
			defer tr.Close()
			requireRefusal(t, tr)
		})
	}
}

func TestAStoreRecoversADiskWithTheLowestMaxMessage(t *testing.T) {
	sim.Run(t, sim.Config{Faults: nearLinks, MaxMessage: messageOfStore}, func(w *sim.World) {
		t, c := w.T(), newWorld(w, quorum.Config{}, abc...)
		c.join(abc...)
		small, longest, largest := strings.Repeat("s", 1000), strings.Repeat("k", quorum.MaxKey), strings.Repeat("v", quorum.MaxValue)
		for i := range 200 { // several pages
			c.put("a", key(i), small)
		}
		c.put("a", longest, largest)
		c.replaceDisks("c")
		c.ready("c")
		require.Equal(t, largest, c.stored("c", longest))
		for i := range 200 {
			require.Equal(t, small, c.stored("c", key(i)))
		}
	})
}

func TestSiblingsRecoverADiskWithTheLowestMaxMessage(t *testing.T) {
	sim.Run(t, sim.Config{Faults: nearLinks, MaxMessage: messageOfSiblings}, func(w *sim.World) {
		t, c := w.T(), newWorld(w, siblings(quorum.Config{}), abc...)
		c.join(abc...)
		c.Partition([]string{"a"}, []string{"b"}, []string{"c"}) // merged siblings make the largest records
		for _, via := range abc {
			for range 3 {
				require.NoError(t, c.carts[via].Put(t.Context(), "k", make([]byte, quorum.MaxValue), nothingSeen))
			}
		}
		c.Heal()
		require.NoError(t, c.nodes["a"].Repair(t.Context()))
		require.NoError(t, c.nodes["b"].Repair(t.Context()))
		c.replaceDisks("c")
		c.ready("c")
		require.Greater(t, len(c.stored("c", "k")), 9*quorum.MaxValue)
	})
}
