package table

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/tableleaf"
)

// packedMachine has the leaves of a large DB.
func packedMachine() machine {
	m := newMachine()
	tableleaf.SetBytes(m, leafBytes)
	return m
}

// numberedRows returns rows of the table t in order, of which 16 fill a leaf.
func numberedRows(count int) []row {
	rows := make([]row, count)
	for i := range rows {
		rows[i] = row{key: fmt.Sprintf("%s%08d", prefixOf("t"), i), value: strings.Repeat("v", 118), due: never}
	}
	return rows
}

func (m machine) leaves() []*leaf { return m.db.view.Load().rows.allLeaves() }

// isPartOf reports whether a text shares its memory with one of some leaves.
func isPartOf(leaves []*leaf, text string) bool {
	at := reflect.ValueOf(text).Pointer()
	return slices.ContainsFunc(leaves, func(l *leaf) bool {
		start := reflect.ValueOf(l.data).Pointer()
		return start <= at && at < start+uintptr(len(l.data))
	})
}

func TestLeavesStayWellFilled(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for name, order := range map[string]func([]row){
		"ascending":  func([]row) {},
		"descending": slices.Reverse[[]row],
		"random":     func(rows []row) { r.Shuffle(len(rows), reflect.Swapper(rows)) },
	} {
		for _, inCommand := range []int{1, 100} {
			t.Run(fmt.Sprint(name, " ", inCommand), func(t *testing.T) {
				m := packedMachine()
				writeAll := func(rows []row) {
					order(rows)
					for writes := range slices.Chunk(rows, inCommand) {
						require.EqualValues(t, applied, m.apply(t, command{writes: writes}))
					}
					require.NoError(t, m.db.view.Load().rows.audit())
				}
				writeAll(numberedRows(2000))
				require.LessOrEqual(t, len(m.leaves()), 2000/8)

				var deletions []row
				for i, r := range numberedRows(2000) {
					if i%20 != 0 {
						deletions = append(deletions, deletionOf(r.key))
					}
				}
				writeAll(deletions)
				require.LessOrEqual(t, len(m.leaves()), 100/3)
			})
		}
	}
}

func TestLeavesGrowWithTheDB(t *testing.T) {
	var s state
	s.edit(allShared, numberedRows(100)...)
	require.Equal(t, 100, s.rows.leaves)

	s = state{}
	value := strings.Repeat("v", 1<<20)
	for i := range 32 {
		s.edit(allShared, row{key: fmt.Sprint(i), value: value})
	}
	s.edit(allShared, numberedRows(100)...)
	require.LessOrEqual(t, s.rows.leaves, 32+100/8)
}

func TestWriteCopiesNoLargeNeighbour(t *testing.T) {
	m := packedMachine()
	m.apply(t, command{writes: []row{{key: prefixOf("t") + "b", value: strings.Repeat("v", leafBytes), due: never}}})
	large := m.leaves()[0]
	for _, key := range []string{"a", "c"} {
		m.apply(t, command{writes: []row{{key: prefixOf("t") + key, due: never}}})
	}
	require.Same(t, large, m.leaves()[1])
}

func TestDescendingKeysBehindALargeRowArePacked(t *testing.T) {
	m := packedMachine()
	m.apply(t, command{writes: []row{{key: prefixOf("t"), value: strings.Repeat("v", leafBytes), due: never}}})
	for _, r := range slices.Backward(numberedRows(800)) {
		m.apply(t, command{writes: []row{r}})
	}
	require.NoError(t, m.db.view.Load().rows.audit())
	require.LessOrEqual(t, len(m.leaves()), 1+800/8)
}

// Each copy of a leaf allocates at least twice, so one for each row would exceed the limit.
func TestNeighboursCopyTheirLeafOnce(t *testing.T) {
	const count = 1600
	m, ix := packedMachine(), newIndex(someDefinitions[1])
	rows := numberedRows(count)
	for i := range rows {
		rows[i].due = unstarted(1)
	}
	m.apply(t, command{writes: rows})
	m.apply(t, command{step: &step{definition: ix.definition, bytes: 1 << 20}})
	indexed := m.db.view.Load().state
	next := revision{index: 3}
	for name, run := range map[string]func(s state){
		"a load": func(state) {
			s := state{testLeafBytes: leafBytes}
			s.transact(&command{maxBytes: 1 << 20, writes: rows}, next, 0)
		},
		"a tick": func(s state) { s.tick(&command{now: 1, seen: 2}, next) },
		"a drop": func(s state) { s.dropSome(ix, 1<<20) },
	} {
		t.Run(name, func(t *testing.T) {
			require.Less(t, testing.AllocsPerRun(1, func() { run(indexed) }), float64(count))
		})
	}
}

func TestTransactionCopiesNoLeafUntilItReadsASpan(t *testing.T) {
	m := packedMachine()
	m.apply(t, command{writes: numberedRows(100)})
	v := m.db.view.Load()
	_, _, err := m.db.attempt(1, &v.state, func(tx *Tx) error {
		rows := Of[[]byte](m.db, "t").In(tx)
		require.NoError(t, rows.Put("new", []byte("value")))
		require.NoError(t, rows.Delete("00000001"))
		require.NoError(t, rows.Delete("00000002"))
		added, err := rows.Get("new")
		require.NoError(t, err)
		require.Equal(t, "value", string(added.Value))
		_, err = rows.Get("00000001")
		require.ErrorIs(t, err, ErrNotFound)
		require.Same(t, v.rows, tx.rows)

		count, err := rows.Count("")
		require.Equal(t, 99, count)
		return err
	})
	require.NoError(t, err)
	require.Equal(t, 100, v.rows.count)
}

// No transaction writes a key twice, but the format allows it.
func TestLaterWriteOfACommandSeesAnEarlierOne(t *testing.T) {
	m, written := packedMachine(), numberedRows(1)[0]
	m.apply(t, command{writes: []row{written, deletionOf(written.key)}})
	require.Empty(t, m.leaves())
}

func TestRestoreKeepsTheLeavesThatHaveNotChanged(t *testing.T) {
	leader, follower := newMachine(), packedMachine() // their leaves end at other rows
	rows := numberedRows(1000)
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(rows), reflect.Swapper(rows))
	leader.apply(t, command{writes: rows})
	follower.apply(t, command{writes: rows})
	old := follower.leaves()

	changed := rows[0]
	changed.value = strings.ToUpper(changed.value)
	added := row{key: rows[1].key + "+", due: never}
	leader.apply(t, command{writes: []row{changed, added, deletionOf(rows[2].key)}})
	require.NoError(t, follower.Restore(bytes.NewReader(snapshotOf(t, leader))))
	require.Equal(t, snapshotOf(t, leader), snapshotOf(t, follower))
	require.NoError(t, follower.db.view.Load().rows.audit())

	now := follower.leaves()
	gone := slices.DeleteFunc(old, func(l *leaf) bool { return slices.Contains(now, l) })
	require.Len(t, gone, 3)
}

func TestRestorePacksItsLeaves(t *testing.T) {
	leader := newMachine()
	leader.apply(t, command{writes: numberedRows(160)})
	require.Len(t, restoredMachine(t, snapshotOf(t, leader)).leaves(), 10)
}

func TestRestoreJoinsTheLeavesThatHaveShrunk(t *testing.T) {
	leader, follower := newMachine(), packedMachine()
	rows := numberedRows(640)
	follower.apply(t, command{writes: rows})
	var kept []row
	for group := range slices.Chunk(rows, 4) {
		kept = append(kept, group[0])
	}
	leader.apply(t, command{writes: kept})
	require.NoError(t, follower.Restore(bytes.NewReader(snapshotOf(t, leader))))
	require.Equal(t, snapshotOf(t, leader), snapshotOf(t, follower))
	require.NoError(t, follower.db.view.Load().rows.audit())
	require.LessOrEqual(t, len(follower.leaves()), len(kept)/12)
}

func TestRestoreJoinsNoLeavesAroundAKeptOne(t *testing.T) {
	leader, follower := newMachine(), packedMachine()
	rows := numberedRows(48)
	leader.apply(t, command{writes: rows})
	require.NoError(t, follower.Restore(bytes.NewReader(snapshotOf(t, leader))))
	middle := follower.leaves()[1] // of three, with 16 rows each

	var deletions []row
	for _, r := range slices.Concat(rows[1:16], rows[33:]) {
		deletions = append(deletions, deletionOf(r.key))
	}
	leader.apply(t, command{writes: deletions})
	require.NoError(t, follower.Restore(bytes.NewReader(snapshotOf(t, leader))))
	require.Equal(t, snapshotOf(t, leader), snapshotOf(t, follower))
	require.Same(t, middle, follower.leaves()[1])
}

// A part of a leaf keeps all of it alive, long after a write has replaced it.
func TestNothingKeepsAPartOfALeaf(t *testing.T) {
	m := packedMachine()
	rows := numberedRows(3)
	rows[0].due = unstarted(1)
	m.apply(t, command{writes: rows})
	m.apply(t, command{writes: []row{claim{node: "node", ids: "an index"}.row()}})
	applyNext(t, m, command{now: 1, seen: 1})
	leaves := m.leaves()
	stored := m.db.view.Load().rows.firstFrom("")
	require.True(t, isPartOf(leaves, stored.key))

	decoded, err := Of[[]byte](m.db, "t").decode(&stored)
	require.NoError(t, err)
	require.False(t, isPartOf(leaves, decoded.Key), "the key of a row")

	stats := m.db.Stats()
	for name := range stats.Rows {
		require.False(t, isPartOf(leaves, name), "the name of a table")
	}
	require.False(t, isPartOf(leaves, stats.Indexes[0].ClaimedBy[0]), "the name of a member")

	tx := Tx{db: m.db, rows: m.db.view.Load().rows}
	require.NoError(t, tx.giveFound(stored))
	for _, err := range Keys(Of[[]byte](m.db, "t"), "").Reverse().In(&tx).Scan("") {
		require.NoError(t, err)
		break
	}
	require.Len(t, tx.keys, 2, "the scan has had the last row")
	for key := range tx.keys {
		require.False(t, isPartOf(leaves, key), "a key that a transaction was given")
	}
	for read := range tx.reads {
		require.False(t, isPartOf(leaves, read.from), "a read of a transaction")
	}

	applyNext(t, m, command{before: 1, now: 2, seen: 1})
	expired := m.db.view.Load().commits[2].changes[0]
	require.False(t, isPartOf(leaves, expired.key), "a key in the history")

	whole := leafOf(numberedRows(20)...)
	for _, part := range whole.appendSplit(nil, leafBytes) {
		require.False(t, isPartOf([]*leaf{whole}, part.data), "a part of a split leaf")
	}
}
