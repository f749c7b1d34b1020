package sessions

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

// A model is a state machine with sessions.
type model struct {
	table   *Table
	applied []string
}

// apply applies a command. Its result is the number of commands applied so far.
func (m *model) apply(c Command) (state State, result string) {
	state, earlier := m.table.Begin(&c)
	if state != New {
		return state, string(earlier)
	}
	m.applied = append(m.applied, string(c.Data))
	result = fmt.Sprint(len(m.applied))
	m.table.Finish(c.Session, c.Seq, []byte(result))
	return state, result
}

func TestSessionAppliesOnce(t *testing.T) {
	m := model{table: NewTable(2)}
	m.table.Open(7)
	for _, step := range []struct {
		seq, lowest uint64
		state       State
		result      string
	}{
		{1, 1, New, "1"},
		{1, 1, Applied, "1"},
		{3, 1, New, "2"}, // before command 2
		{2, 1, New, "3"},
		{3, 1, Applied, "2"},
		{4, 3, New, "4"}, // the client has the results of 1 and 2
		{1, 1, Expired, ""},
		{2, 2, Expired, ""},
		{3, 3, Applied, "2"},
		{66, 3, New, "5"}, // the highest number that is allowed
		{67, 4, New, "6"},
		{3, 3, Expired, ""},
	} {
		v, result := m.apply(Command{Session: 7, Seq: step.seq, Lowest: step.lowest, Data: fmt.Append(nil, step.seq)})
		require.Equal(t, step.state, v, "%+v", step)
		require.Equal(t, step.result, result, "%+v", step)
	}
	v, _ := m.apply(Command{Session: 8, Seq: 1, Lowest: 1})
	require.Equal(t, Expired, v, "no such session")
}

// If a command occurs twice in a batch, the second one waits for the result of the first.
func TestSessionCommandTwiceInABatch(t *testing.T) {
	table := NewTable(2)
	table.Open(1)
	e := Command{Session: 1, Seq: 1, Lowest: 1}
	v, _ := table.Begin(&e)
	require.Equal(t, New, v)
	v, _ = table.Begin(&e)
	require.Equal(t, Pending, v)
	table.Finish(1, 1, []byte("x"))
	v, result := table.Begin(&e)
	require.Equal(t, Applied, v)
	require.Equal(t, "x", string(result))
}

func TestSessionLeastRecentlyUsedIsDropped(t *testing.T) {
	m := model{table: NewTable(2)}
	m.table.Open(1)
	m.table.Open(2)
	m.apply(Command{Session: 1, Seq: 1, Lowest: 1})
	m.table.Open(3) // drops session 2
	v, _ := m.apply(Command{Session: 2, Seq: 1, Lowest: 1})
	require.Equal(t, Expired, v)
	v, _ = m.apply(Command{Session: 1, Seq: 2, Lowest: 1})
	require.Equal(t, New, v)
	require.Len(t, m.table.sessions, 2)
}

// The table does not depend on the sizes of the batches. A decoded copy behaves like the
// original.
func TestTableIsDeterministic(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 2))
	one, two := NewTable(4), NewTable(4)
	type kept struct {
		id, seq uint64
		result  []byte
	}
	var late []kept
	flush := func() {
		for _, k := range late {
			two.Finish(k.id, k.seq, k.result)
		}
		late = nil
	}
	for i := range uint64(5000) {
		index := i + 1
		if rnd.IntN(20) == 0 {
			one.Open(index)
			two.Open(index)
			continue
		}
		var e Command
		for id := range one.sessions { // any order
			e.Session = id
		}
		if s := one.sessions[e.Session]; s != nil {
			e.Lowest = s.lowest + rnd.Uint64N(3)
			e.Seq = e.Lowest + rnd.Uint64N(5)
		}
		result := append(fmt.Append(nil, index), make([]byte, rnd.IntN(MaxSessionBytes/2))...)
		v, a := one.Begin(&e)
		if v == New {
			one.Finish(e.Session, e.Seq, result)
		}
		w, b := two.Begin(&e)
		if w == Pending {
			flush()
			w, b = two.Begin(&e)
		}
		if w == New {
			late = append(late, kept{e.Session, e.Seq, result})
		}
		if v == Applied && w == ResultDropped || v == ResultDropped && w == Applied {
			flush() // the later commands of the batch first
		} else {
			require.Equal(t, v, w)
			require.Equal(t, a, b)
		}
		if rnd.IntN(10) == 0 {
			flush()
			require.True(t, bytes.Equal(one.Append(nil), two.Append(nil)), "after %d", index)
		}
		if rnd.IntN(100) == 0 {
			flush()
			stored := two.Append(nil)
			two = NewTable(4)
			require.NoError(t, two.Decode(stored))
		}
	}
}

// A session keeps the results of the latest commands up to the limit, and remembers that
// the others were applied.
func TestSessionResultsAreLimited(t *testing.T) {
	table := NewTable(2)
	table.Open(1)
	apply := func(seq uint64, size int) {
		v, _ := table.Begin(&Command{Session: 1, Seq: seq, Lowest: 1})
		require.Equal(t, New, v)
		table.Finish(1, seq, bytes.Repeat([]byte{byte(seq)}, size))
	}
	check := func(want map[uint64]State) {
		t.Helper()
		stored := table.Append(nil)
		require.Less(t, len(stored), MaxSessionBytes+100)
		again := NewTable(2)
		require.NoError(t, again.Decode(stored))
		require.Equal(t, stored, again.Append(nil))
		for seq, v := range want {
			for _, table := range []*Table{table, again} {
				got, result := table.Begin(&Command{Session: 1, Seq: seq, Lowest: 1})
				require.Equal(t, v, got, seq)
				require.Equal(t, v == Applied, len(result) > 0, seq)
			}
		}
	}
	const third = MaxSessionBytes / 3
	apply(1, third)
	apply(3, third)
	apply(5, third)
	check(map[uint64]State{1: Applied, 3: Applied, 5: Applied})
	apply(4, third)
	check(map[uint64]State{1: ResultDropped, 3: Applied, 4: Applied, 5: Applied})
	apply(2, third)
	check(map[uint64]State{1: ResultDropped, 2: ResultDropped, 3: Applied})
	apply(6, MaxSessionBytes+1) // too large to be kept, and does not affect the others
	check(map[uint64]State{3: Applied, 5: Applied, 6: ResultDropped})
	apply(7, MaxSessionBytes)
	check(map[uint64]State{1: ResultDropped, 2: ResultDropped, 3: ResultDropped, 4: ResultDropped, 5: ResultDropped, 6: ResultDropped, 7: Applied})
	v, _ := table.Begin(&Command{Session: 1, Seq: 8, Lowest: 8})
	require.Equal(t, New, v)
	require.Less(t, len(table.Append(nil)), 10)
}

// A table from before there was a limit has too many results in session 9.
func TestTableWithTooManyResults(t *testing.T) {
	old := []byte{2, 5, 1, 0, 9, 1, 2, 1, 1, 'x', 2, 2, 'y', 'z'}
	table := NewTable(4)
	require.NoError(t, table.Decode(old))
	for seq, want := range map[uint64]string{1: "x", 2: "yz"} {
		v, result := table.Begin(&Command{Session: 9, Seq: seq, Lowest: 1})
		require.Equal(t, Applied, v)
		require.Equal(t, want, string(result))
	}
	require.Equal(t, old, table.Append(nil), "the encoding has not changed")

	large := binary.AppendUvarint([]byte{1, 9, 1, 2, 1, 1, 'x', 2}, 10*MaxSessionBytes)
	table = NewTable(4)
	require.NoError(t, table.Decode(append(large, make([]byte, 10*MaxSessionBytes)...)))
	require.Less(t, len(table.Append(nil)), 100)
	v, _ := table.Begin(&Command{Session: 9, Seq: 2, Lowest: 1})
	require.Equal(t, ResultDropped, v)
}

// addFullSession opens a session whose first command has a result of the largest size.
func addFullSession(table *Table, id uint64) {
	table.Open(id)
	table.Begin(&Command{Session: id, Seq: 1, Lowest: 1})
	table.Finish(id, 1, make([]byte, MaxSessionBytes))
}

func TestOpenDropsTheResultsOfTheLeastRecentlyUsedSessions(t *testing.T) {
	const fitting = MaxTableBytes / MaxSessionBytes
	table := NewTable(MaxSessions)
	repeat := func(id uint64) State {
		state, _ := table.Begin(&Command{Session: id, Seq: 1, Lowest: 1})
		return state
	}
	for id := range uint64(fitting + 1) {
		addFullSession(table, id+1)
	}
	require.Equal(t, Applied, repeat(1), "only an opening drops results")
	stored := table.Append(nil)
	table = NewTable(MaxSessions)
	require.NoError(t, table.Decode(stored))

	table.Open(1000)
	require.Equal(t, ResultDropped, repeat(2))
	require.Equal(t, Applied, repeat(1))
	require.Equal(t, Applied, repeat(3))
	require.Equal(t, MaxTableBytes, table.size)
}

func TestSizeOfATableIsThatOfItsResults(t *testing.T) {
	rnd, table := rand.New(rand.NewPCG(1, 2)), NewTable(4)
	ids := []uint64{1}
	table.Open(1)
	for index := uint64(2); index < 2000; index++ {
		if rnd.IntN(20) == 0 {
			table.Open(index)
			ids = append(ids, index)
		} else if s := table.sessions[ids[max(0, len(ids)-1-rnd.IntN(4))]]; s != nil {
			c := Command{Session: s.id, Lowest: s.lowest + rnd.Uint64N(2)}
			c.Seq = c.Lowest + rnd.Uint64N(8)
			if state, _ := table.Begin(&c); state == New {
				table.Finish(c.Session, c.Seq, make([]byte, rnd.IntN(MaxSessionBytes/2)))
			}
		}
		size := 0
		for s := table.oldest; s != nil; s = s.next {
			for _, r := range s.results {
				size += len(r.result)
			}
		}
		require.Equal(t, size, table.size, "after %d", index)
	}
}

func FuzzSessionTable(f *testing.F) {
	m := model{table: NewTable(3)}
	f.Add(m.table.Append(nil))
	m.table.Open(5)
	m.table.Open(9)
	m.apply(Command{Session: 5, Seq: 1, Lowest: 1, Data: []byte("x")})
	m.apply(Command{Session: 5, Seq: 3, Lowest: 2, Data: []byte("y")})
	f.Add(m.table.Append(nil))
	m.table.Finish(5, 3, make([]byte, MaxSessionBytes+1))
	f.Add(m.table.Append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		table := NewTable(MaxSessions)
		if table.Decode(data) != nil {
			return
		}
		stored := table.Append(nil)
		again := NewTable(MaxSessions)
		require.NoError(t, again.Decode(stored))
		require.Equal(t, stored, again.Append(nil))
	})
}

func FuzzCommand(f *testing.F) {
	f.Add((&Command{Opens: true}).Append(nil))
	f.Add((&Command{Session: 7, Seq: 3, Lowest: 2, Data: []byte("x")}).Append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		var c, again Command
		if c.Decode(data) != nil || c.Opens {
			return
		}
		require.NoError(t, again.Decode(c.Append(nil)))
		require.Equal(t, c, again)
	})
}

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
