package table_test

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"sort"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machinehooks"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/sim"
)

// A row is what a filter looks at.
type row struct {
	key       string
	value     record
	lacksSeat bool // its JSON has no such field
}

// A picture is all rows, in the order of their keys. It never changes.
type picture []*row

func (p picture) search(key string) (int, bool) {
	return slices.BinarySearchFunc(p, key, func(r *row, key string) int { return strings.Compare(r.key, key) })
}

// get returns nil if the key has no row.
func (p picture) get(key string) *row {
	if i, found := p.search(key); found {
		return p[i]
	}
	return nil
}

// with returns a picture in which a key has another row, or none if r is nil.
func (p picture) with(key string, r *row) picture {
	i, found := p.search(key)
	before, after := p[:i], p[i:]
	if found {
		after = after[1:]
	}
	if r == nil {
		return slices.Concat(before, after)
	}
	return slices.Concat(before, picture{r}, after)
}

// A moment is the state after a command that has changed a row or an index.
type moment struct {
	index   uint64 // in the log
	at      int64  // on its clock
	rows    picture
	written []*row               // by that command
	indexes map[order]indexState // those that exist
}

type indexState int

const (
	absent  indexState = iota
	partial            // it is being built or dropped
	ready
)

// A timeline is all that has happened to the table.
type timeline struct {
	moments []moment          // the first one is empty
	steps   []step            // of a watcher that has seen each command alone
	commits map[int]int       // for the ID of each record, the number of the first moment that has it
	hidden  map[string]string // for each claim or step of an index, from the hash of the cursor before it to the next
}

func (l *timeline) last() moment { return l.moments[len(l.moments)-1] }

// between returns the moments from the state at one index of the log to that at another.
func (l *timeline) between(from, to uint64) []moment {
	countUpTo := func(index uint64) int {
		return sort.Search(len(l.moments), func(i int) bool { return l.moments[i].index > index })
	}
	return l.moments[countUpTo(from)-1 : countUpTo(to)]
}

// A deafMachine ignores the commands of its node, so that its DB changes only by a replay.
type deafMachine struct {
	raft.StateMachine
	machinehooks.Companion
}

func (deafMachine) Apply([]raft.Command) error { return nil }

// replay applies the commands one by one to a new DB, and watches the rows. No index has a part in those pictures.
func replay(w *sim.World, commands []loggedCommand) *timeline {
	t := w.T()
	db := table.New(table.Config{})
	machine := db.StateMachine()
	witness, err := raft.Start(raft.Config{
		Transport: w.Join("witness"), Storage: raft.NewMemoryStorage(), Voters: []string{"witness"}, Logger: quiet,
		StateMachine: deafMachine{machine, machinehooks.CompanionOf(machine)}, DisableSnapshots: true,
	})
	require.NoError(t, err)
	defer witness.Close()

	l := &timeline{moments: []moment{{}}, commits: map[int]int{}, hidden: map[string]string{}}
	l.steps = []step{nextStep(t, db, "")}
	for _, c := range commands {
		again := []raft.Command{{Index: c.Index, Data: c.Data}}
		require.NoError(t, machine.Apply(again))
		require.Equal(t, c.Result, again[0].Result, "the command %d, applied alone", c.Index)
		s := nextStep(t, db, l.steps[len(l.steps)-1].Cursor)
		if s.Cursor == s.before {
			continue
		}
		m := l.last().after(t, c, s.Changes)
		if len(s.Changes) == 0 {
			require.True(t, hasFormat2(c.Command), "only a command of format 2 changes what no watcher sees")
			l.hidden[hashOf(s.before)] = hashOf(s.Cursor)
			m.indexes = statesOf(t, db.Stats())
		}
		for _, r := range m.written {
			l.commits[r.value.ID] = cmp.Or(l.commits[r.value.ID], len(l.moments))
		}
		l.steps = append(l.steps, s)
		l.moments = append(l.moments, m)
	}
	return l
}

func nextStep(t *testing.T, db *table.DB, cursor string) (s step) {
	for e, err := range table.Of[[]byte](db, tableName).Watch(context.Background(), "", cursor) {
		require.NoError(t, err)
		s = step{e, cursor}
		break
	}
	return s
}

func (m moment) after(t *testing.T, c loggedCommand, changes []table.Row[[]byte]) moment {
	next := moment{index: c.Index, at: c.at, rows: m.rows, indexes: m.indexes}
	for _, change := range changes {
		var r *row
		if !change.Deleted {
			r = &row{key: change.Key, lacksSeat: !strings.Contains(string(change.Value), `"Seat"`)}
			require.NoError(t, json.Unmarshal(change.Value, &r.value))
			next.written = append(next.written, r)
		}
		next.rows = next.rows.with(change.Key, r)
	}
	return next
}

// orderOf returns the order of an index of Stats.
func orderOf(t *testing.T, index table.IndexStats) order {
	for o, fields := range [][]string{byName: {"Name"}, bySeat: {"Group", "Seat"}, byGroup: {"Group", "Score"}, byScore: {"Score"}} {
		if slices.Equal(index.Fields, fields) {
			return order(o)
		}
	}
	t.Fatalf("no program declares the %s", index.Name)
	return byKey
}

func statesOf(t *testing.T, stats table.Stats) map[order]indexState {
	states := map[order]indexState{}
	for _, index := range stats.Indexes {
		if index.Fields == nil { // it is only claimed so far
			continue
		}
		state := partial
		if index.Ready {
			state = ready
		}
		states[orderOf(t, index)] = state
	}
	return states
}
