package table

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestBatchChangesNoPublishedNodeAndNoResult(t *testing.T) {
	sim.Seeds(t, 6, func(t *testing.T, seed uint64) {
		r, index := rand.New(rand.NewPCG(seed, 0)), uint64(0)
		batched, single := drawMachine(r), drawMachine(r)
		for range 20 {
			batch := make([]raft.Command, 1+r.IntN(40))
			var want []raft.Command
			for i := range batch {
				index++
				batch[i] = raft.Command{Index: index, Data: randomCommand(r)}
				want = append(want, batch[i])
				require.NoError(t, single.Apply(want[i:]))
			}
			published, before := batched.db.view.Load(), snapshotOf(t, batched)
			require.NoError(t, batched.Apply(batch))
			require.Equal(t, want, batch)
			require.Equal(t, snapshotOf(t, single), snapshotOf(t, batched))
			require.NoError(t, batched.db.view.Load().rows.audit())

			var after bytes.Buffer
			require.NoError(t, published.write(&after))
			require.Equal(t, before, after.Bytes())
			require.NoError(t, published.rows.audit())
		}
	})
}
