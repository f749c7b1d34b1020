//go:build !at_73db2e1

package mixed

import (
	"bytes"
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/tableleaf"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A tableSide is one of the two releases.
type tableSide func(*testing.T, tableRequest) tableAnswer

// Both releases apply the same commands, with the same results and snapshots. In turn, each misses some commands, and
// loads the snapshot of the other. For a longer search, run
//
//	SIM_SEEDS=500 go -C verify test ./mixed -run TablesApply -released-replica BINARY
func TestTablesApplyTheSameCommands(t *testing.T) {
	theirs := startServing[tableRequest, tableAnswer](t, "-serve-table")
	var machine tableMachine
	ours := func(t *testing.T, q tableRequest) tableAnswer {
		a, err := machine.handle(q)
		require.NoError(t, err)
		return a
	}
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		// In each fourth seed, the DB is so large that it packs its leaves by itself. The others set their size.
		isLarge := seed%4 == 1
		machine.prepare = func(m raft.StateMachine) {
			if !isLarge {
				tableleaf.SetBytes(m, tableleaf.Sizes[1+r.IntN(len(tableleaf.Sizes)-1)]) // the first is the default
			}
		}
		p := tablePair{t: t, sides: [2]tableSide{ours, theirs}, source: newCommandSource(r)}
		p.compare(tableRequest{Restart: true})
		for round := range 3 {
			if isLarge && (round == 0 || r.IntN(2) == 0) {
				p.apply(p.source.changeBallast())
			}
			p.applyRound()
			p.compare(tableRequest{Save: true})
			p.lagAndLoad((int(seed)+round)%2, r)
		}
		p.applyRound()
		p.compare(tableRequest{Save: true})

		t.Log(p.source.counts)
		for _, event := range []string{"applied", "applied after reads", "conflict", "full", "expired"} {
			require.Positive(t, p.source.counts[event], event)
		}
	})
}

// A tablePair has the checkout and the release, in this order.
type tablePair struct {
	t      *testing.T
	sides  [2]tableSide
	source *commandSource
}

// compare requires the same answer from both sides.
func (p tablePair) compare(q tableRequest) tableAnswer {
	ours, theirs := p.sides[0](p.t, q), p.sides[1](p.t, q)
	for i, c := range q.Commands {
		want, got := theirs.Results[i], ours.Results[i]
		require.True(p.t, bytes.Equal(want, got), "command %d has the result %x in the release, and %x in the checkout", c.Index, want, got)
	}
	require.True(p.t, maps.Equal(theirs.Rows, ours.Rows), "the release has the rows %v, and the checkout %v", theirs.Rows, ours.Rows)
	require.Equal(p.t, theirs.Bytes, ours.Bytes, "the bytes of the rows")
	require.True(p.t, bytes.Equal(theirs.Snapshot, ours.Snapshot), "the snapshots differ after command %d", p.source.index)
	return ours
}

func (p tablePair) apply(batch []tableCommand) {
	p.source.learn(batch, p.compare(requestFor(batch)))
}

func (p tablePair) applyRound() {
	for range 60 {
		p.apply(p.source.drawBatch())
	}
	p.source.drawDeletions()
}

// lagAndLoad lets one side miss some commands, or lose all rows, and then gives it the snapshot of the other.
func (p tablePair) lagAndLoad(lagging int, r *rand.Rand) {
	behind, ahead := p.sides[lagging], p.sides[1-lagging]
	for range r.IntN(1 << r.IntN(6)) {
		batch := p.source.drawBatch()
		p.source.learn(batch, ahead(p.t, requestFor(batch)))
	}
	snapshot := ahead(p.t, tableRequest{Save: true}).Snapshot
	again := behind(p.t, tableRequest{Restart: r.IntN(3) == 0, Snapshot: snapshot, Save: true}).Snapshot
	require.True(p.t, bytes.Equal(snapshot, again), "side %d has changed the snapshot that it has loaded", lagging)
}

func requestFor(batch []tableCommand) (q tableRequest) {
	for _, c := range batch {
		q.Commands = append(q.Commands, raft.Command{Index: c.index, Data: c.encode()})
	}
	return q
}
