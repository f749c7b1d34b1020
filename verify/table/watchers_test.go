package table_test

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/table"
)

// A step is an event of a watcher.
type step struct {
	table.Event[[]byte]
	before string
}

// watch moves to another node at random, and after an error, until ctx ends.
func watch(ctx context.Context, c *cluster, r *rand.Rand) (steps []step) {
	var cursor string
	for ctx.Err() == nil {
		for e, err := range table.Of[[]byte](c.any(r).db, tableName).Watch(ctx, "", cursor) {
			if err != nil {
				break
			}
			steps = append(steps, step{e, cursor})
			cursor = e.Cursor
			if r.IntN(20) == 0 {
				break
			}
		}
		time.Sleep(time.Duration(r.IntN(300)) * time.Millisecond)
	}
	return steps
}

// A recorder has the changes of each revision that any watcher has seen. Revisions have no order of
// their own, so it links each to the hash of the changes before it.
type recorder struct {
	hidden         map[string]string // as in a timeline
	next, previous map[string]string
	changes        map[string]string // the hash of those of each revision
	pictures       map[string]uint64 // the sum of the rows at each cursor
}

// position splits a cursor into the index of the last change and the hash of all changes. Both are empty before the first.
func position(cursor string) (index, hash string) {
	if cursor = cursor[:len(cursor)-len("-12345678")]; cursor == "" {
		return "", ""
	}
	return cursor[:16], cursor[16:]
}

func hashOf(cursor string) string {
	_, hash := position(cursor)
	return hash
}

// follow requires that all watchers see one chain of revisions, which leads from each cursor to the next.
// So none is skipped, repeated or out of order. The watches cover all rows of the DB, but those of the indexes.
func (l *recorder) follow(t *testing.T, s step) {
	from, first := position(s.before)
	to, last := position(s.Cursor)
	at := l.skipHidden(first, last)
	for rest := s.Changes; len(rest) > 0; {
		revision, n := rest[0].Revision, 1
		for n < len(rest) && rest[n].Revision == revision {
			n++
		}
		agree(t, l.changes, revision, chain("", rest[:n]), "one revision, one set of changes")
		agree(t, l.next, at, revision, "one successor")
		agree(t, l.previous, revision, at, "one predecessor")
		at = l.skipHidden(chain(at, rest[:n]), last)
		rest = rest[n:]
	}
	if at != last {
		t.Fatalf("the changes after the cursor %s do not lead to %s", s.before, s.Cursor)
	}
	if hasChanged := last != first; hasChanged != (to > from) {
		t.Fatalf("the index of the cursor does not advance with the changes: %s, then %s", s.before, s.Cursor)
	}
}

// skipHidden returns the hash after the claims and steps that come next, but goes no further than last.
func (l *recorder) skipHidden(at, last string) string {
	for at != last && l.hidden[at] != "" {
		at = l.hidden[at]
	}
	return at
}

// chain returns the hash that a cursor has after the changes of one command.
func chain(before string, changes []table.Row[[]byte]) string {
	data, _ := hex.DecodeString(fmt.Sprintf("%016s%s", before, changes[0].Revision)) // both are hexadecimal
	text := func(s string) { data = append(binary.BigEndian.AppendUint64(data, uint64(len(s))), s...) }
	for _, r := range changes {
		text("\x01" + tableName + r.Key)
		if r.Deleted {
			data = binary.BigEndian.AppendUint64(data, math.MaxUint64)
		} else {
			text(string(r.Value))
		}
	}
	return fmt.Sprintf("%016x", xxhash.Sum64(data))
}

func agree[V comparable](t *testing.T, known map[string]V, key string, value V, rule string) {
	if other, ok := known[key]; ok && other != value {
		t.Fatalf("%s: %s has %v and %v", rule, key, other, value)
	}
	known[key] = value
}

// A watcherCopy is the rows that a watcher has, with a sum of their hashes.
type watcherCopy struct {
	rows map[string][]byte
	sum  uint64
}

func (c *watcherCopy) change(r table.Row[[]byte]) {
	if old, ok := c.rows[r.Key]; ok {
		c.sum -= xxhash.Sum64String(r.Key + string(old))
		delete(c.rows, r.Key)
	}
	if !r.Deleted {
		c.sum += xxhash.Sum64String(r.Key + string(r.Value))
		c.rows[r.Key] = r.Value
	}
}

// check returns the rows of the model that a watcher has after its steps.
func (l *recorder) check(t *testing.T, steps []step) (final rows) {
	var own watcherCopy
	for _, s := range steps {
		if s.State != nil {
			own = watcherCopy{rows: map[string][]byte{}}
		} else {
			l.follow(t, s)
		}
		for key, value := range s.State {
			own.change(table.Row[[]byte]{Key: key, Value: value})
		}
		for _, r := range s.Changes {
			own.change(r)
		}
		agree(t, l.pictures, s.Cursor, own.sum, "one cursor, one picture")
	}
	for i := range final {
		var r record
		if value, ok := own.rows[modelKey(i)]; ok {
			require.NoError(t, json.Unmarshal(value, &r))
		}
		final[i] = r.ID
	}
	return final
}

func checkWatchers(t *testing.T, past *timeline, watchers [][]step, final rows, counts tally) {
	l := &recorder{
		hidden: past.hidden, next: map[string]string{}, previous: map[string]string{},
		changes: map[string]string{}, pictures: map[string]uint64{},
	}
	require.Equal(t, final, l.check(t, past.steps))
	for _, steps := range watchers {
		require.Equal(t, final, l.check(t, steps))
		for _, s := range steps {
			counts["watched changes"] += len(s.Changes)
			if s.State != nil {
				counts["watched states"]++
			}
		}
	}

	written := map[int]bool{} // a change of one row has a new ID; a rotation, which moves one, has two rows
	for i, m := range past.moments {
		if len(past.steps[i].Changes) != 1 || len(m.written) == 0 {
			continue
		}
		id := m.written[0].value.ID
		require.False(t, written[id], "the write of %d was applied twice", id)
		written[id] = true
	}
}
