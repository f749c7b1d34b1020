package table_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

// checkIndexCalls compares the calls of the index clients with the timeline.
func checkIndexCalls(t *testing.T, past *timeline, clients []indexClient, counts tally) {
	writers := map[int]program{} // by the number of a moment
	for _, client := range clients {
		for _, call := range client.calls {
			commit := call.commitIn(past.commits)
			call.checkOutcome(t, commit != 0)
			switch {
			case commit != 0: // a transaction is serializable only if its lookups still hold at its commit
				writers[commit] = call.program
				call.checkLookups(t, past.moments[commit-1:commit], counts)
			case errors.Is(call.err, table.ErrDuplicate):
				call.checkRefusal(t, past.between(call.from, call.to))
				counts["refused duplicates"]++
			case call.err == nil:
				call.checkLookups(t, past.between(call.from, call.to), counts)
			}
		}
	}
	for i := 1; i < len(past.moments); i++ {
		checkCommit(t, past.moments[i-1], past.moments[i], writers[i], counts)
	}
}

// commitIn returns the number of the moment with the writes of the call, or 0.
func (c indexCall) commitIn(commits map[int]int) (commit int) {
	for _, w := range c.writes {
		commit = max(commit, commits[w.value.ID])
	}
	return commit
}

// checkOutcome requires that no acknowledged write is lost, and that no refused one is applied.
func (c indexCall) checkOutcome(t *testing.T, committed bool) {
	isRefused := errors.Is(c.err, table.ErrDuplicate) || errors.Is(c.err, raft.ErrDropped)
	if isRefused && !c.uncertain && committed {
		t.Fatalf("a %s of %v was applied, but has returned: %v", c.kind, c.writes, c.err)
	}
	// Updates can share a commit, which has only the last one.
	leavesRow := len(c.applyTo(nil)) > 0 && c.kind != "update"
	if c.err == nil && leavesRow && !committed {
		t.Fatalf("a %s of %v is lost", c.kind, c.writes)
	}
}

func (w write) String() string {
	return fmt.Sprintf("%.4s: %+v, deleted: %v", w.key, w.value, w.deleted)
}

// applyTo returns the rows after the writes of the call.
func (c indexCall) applyTo(rows picture) picture {
	for _, w := range c.writes {
		r := &w.row
		if old := rows.get(w.key); old != nil && w.keepsOther {
			merged := *old
			merged.value.ID = w.value.ID
			merged.value.Group = w.value.Group
			r = &merged
		}
		if w.deleted {
			r = nil
		}
		rows = rows.with(w.key, r)
	}
	return rows
}

// disagreement describes the first lookup of the call that differs from a filter of the rows, or is empty.
func (c indexCall) disagreement(rows picture) string {
	for _, lookups := range [][]lookup{c.before, c.after} {
		for _, l := range lookups {
			if want := l.filter(rows); !l.got.equal(want) {
				return fmt.Sprintf("%+v\nhas    %v\nfilter %v", l.query, l.got, want)
			}
		}
		rows = c.applyTo(rows)
	}
	return ""
}

// checkLookups requires that all lookups of the call are right for one of the moments.
func (c indexCall) checkLookups(t *testing.T, moments []moment, counts tally) {
	if !slices.ContainsFunc(moments, func(m moment) bool { return c.disagreement(m.rows) == "" }) {
		t.Fatalf("a %s lookup between the indexes %d and %d, with the writes %v, fits none of %d states; in the first:\n%s",
			c.kind, c.from, c.to, c.writes, len(moments), c.disagreement(moments[0].rows))
	}
	for _, l := range slices.Concat(c.before, c.after) {
		if l.order == byKey {
			counts["lookups by key"]++
			continue
		}
		counts["lookups in an index"]++
		counts["of them "+c.kind]++
		counts["of them "+l.method]++
		if l.got.count > 0 || len(l.got.rows) > 0 {
			counts["of them with rows"]++
		}
		if l.cursor != "" && l.reverse {
			counts["of them backward from a cursor"]++
		} else if l.cursor != "" {
			counts["of them forward from a cursor"]++
		}
	}
}

// addsDuplicate reports whether a written row has newly taken a value of a unique index that another row has too.
func addsDuplicate(o order, before, after picture, key string) bool {
	old, r := before.get(key), after.get(key)
	if r == nil {
		return false
	}
	value := o.fieldsOf(r.value)
	isExempt := (o == byName && r.value.Name == "") || (o == bySeat && r.lacksSeat)
	isKept := old != nil && o.fieldsOf(old.value) == value
	if isExempt || isKept {
		return false
	}
	return slices.ContainsFunc(after, func(other *row) bool { return other != r && o.fieldsOf(other.value) == value })
}

// checkRefusal requires a moment at which the writes would have added a duplicate to an index that exists.
func (c indexCall) checkRefusal(t *testing.T, moments []moment) {
	for _, m := range moments {
		after := c.applyTo(m.rows)
		for _, o := range uniqueOrders {
			isDuplicate := func(w write) bool { return addsDuplicate(o, m.rows, after, w.key) }
			if m.indexes[o] != absent && slices.ContainsFunc(c.writes, isDuplicate) {
				return
			}
		}
	}
	t.Fatalf("a %s of %v between the indexes %d and %d was refused without cause: %v", c.kind, c.writes, c.from, c.to, c.err)
}

// checkCommit requires that a command adds no duplicate to an index that is ready, or that its program declares.
func checkCommit(t *testing.T, before, after moment, writer program, counts tally) {
	for _, o := range uniqueOrders {
		for _, r := range after.written {
			if !addsDuplicate(o, before.rows, after.rows, r.key) {
				continue
			}
			if writer.has(o) || before.indexes[o] == ready {
				t.Fatalf("the command %d has added a duplicate to the index %d: %v", after.index, o, write{row: *r})
			}
			counts["duplicates without an index"]++
		}
	}
	for o := range byKey {
		from, to := before.indexes[o], after.indexes[o]
		switch {
		case from != ready && to == ready:
			counts["builds"]++
		case from != absent && to == absent:
			counts["drops"]++
		case from == partial && len(after.written) > 0:
			counts["writes to half an index"]++
		}
	}
}

// checkLastIndexes requires that the nodes end with just the indexes of their programs, and count their duplicates.
func checkLastIndexes(t *testing.T, c *cluster, last moment) {
	want := map[order]indexState{}
	for i := range c.nodes {
		for o := range byKey {
			if c.nodes[i].Load().program.has(o) {
				want[o] = ready
			}
		}
	}
	for i := range c.nodes {
		stats := c.nodes[i].Load().db.Stats()
		require.Equal(t, want, statesOf(t, stats), "the indexes of %s", names[i])
		for _, index := range stats.Indexes {
			require.Equal(t, countDuplicates(orderOf(t, index), last.rows), index.Duplicates, "%s on %s", index.Name, names[i])
		}
	}
}

// countDuplicates returns the number of unique values that several rows have.
func countDuplicates(o order, rows picture) (duplicates int) {
	holders := map[fields]int{}
	for _, r := range rows {
		if o == bySeat || (o == byName && r.value.Name != "") {
			holders[o.fieldsOf(r.value)]++
		}
	}
	for _, n := range holders {
		if n > 1 {
			duplicates++
		}
	}
	return duplicates
}
