package table_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

// An indexClient writes rows that compete for unique values, and looks rows up. It only records its calls, because
// the timeline to which they are compared is known at the end.
type indexClient struct {
	t       *testing.T
	cluster *cluster
	r       *rand.Rand
	ballast []string // keys
	newID   func() int
	calls   []indexCall
}

// An indexCall is a call, or the last run of a transaction's function.
type indexCall struct {
	kind      string
	program   program
	from, to  uint64 // it has seen the state at one of these indexes of the log, or between them
	err       error
	uncertain bool

	before []lookup // its writes
	writes []write
	after  []lookup
}

// A write replaces or deletes a row.
type write struct {
	row
	deleted    bool
	keepsOther bool // it is an Update of the old program, which keeps the fields that oldRecord lacks
}

func (c *indexClient) act() {
	n := c.cluster.any(c.r)
	switch c.r.IntN(12) {
	case 0, 1:
		c.perform("put", n, c.put)
	case 2, 3:
		c.perform("update", n, c.update)
	case 4:
		c.perform("delete or rewrite", n, c.deleteOrRewrite)
	case 5, 6, 7:
		c.perform("transaction", n, c.transact)
	case 8, 9:
		c.lookUp("plain", n)
	default:
		c.lookUp("local", n)
	}
}

// followSteps acts after the commands of builds and drops, which are so short that steady clients miss most.
func (c *indexClient) followSteps(end time.Time) {
	ended := time.After(time.Until(end))
	for {
		select {
		case <-c.cluster.stepped:
			c.perform("put", c.cluster.any(c.r), c.put)
			c.act()
		case <-ended:
			return
		}
	}
}

// perform records the call that f makes.
func (c *indexClient) perform(kind string, n *node, f func(context.Context, *node, *indexCall) error) indexCall {
	ctx, cancel := context.WithTimeout(context.Background(), time.Duration(1+c.r.IntN(8))*time.Second/2)
	defer cancel()
	call := indexCall{kind: kind, program: n.program, from: c.cluster.log.committed.Load()}
	if kind == "local" {
		call.from = n.atLeast.Load()
	}
	began := time.Now()
	call.err = f(ctx, n, &call)
	call.uncertain = c.cluster.isUncertain(began, call.err)
	call.to = c.cluster.log.committed.Load()
	if !isExpected(call.err) {
		c.t.Errorf("%s: %v", kind, call.err)
	}
	c.calls = append(c.calls, call)
	return call
}

// isExpected reports whether a call may end so under faults. A damaged index or a refused cursor is no such end.
func isExpected(err error) bool {
	for _, cause := range []error{nil, table.ErrDuplicate, raft.ErrDropped, raft.ErrUncertain, raft.ErrClosed, context.DeadlineExceeded} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

// lookUp asks for each further page on any node that has the index.
func (c *indexClient) lookUp(kind string, n *node) {
	q := drawQuery(c.r, n.program)
	for range 3 {
		call := c.perform(kind, n, func(ctx context.Context, n *node, call *indexCall) error {
			r := q.rangeOf(n.indexes)
			if kind == "local" {
				r = r.Local()
			}
			l, err := q.ask(outside{ctx, r})
			call.before = []lookup{l}
			return err
		})
		next, more := call.before[0].nextPage()
		if call.err != nil || !more {
			return
		}
		q = next
		if other := c.cluster.any(c.r); other.program.has(q.order) {
			n = other
		}
	}
}

func (c *indexClient) drawKey() string {
	if c.r.IntN(20) == 0 {
		return c.ballast[c.r.IntN(len(c.ballast))]
	}
	return hotKeys[c.r.IntN(len(hotKeys))]
}

// drawWrite returns a row as the program would put it.
func (c *indexClient) drawWrite(p program) write {
	w := write{row: row{key: c.drawKey(), value: drawRecord(c.r, c.newID())}}
	if p.isOld() {
		w.value = record{ID: w.value.ID, Group: w.value.Group}
		w.lacksSeat = true
	}
	return w
}

func (w write) old() oldRecord { return oldRecord{w.value.ID, w.value.Group} }

// drawTables returns the table of both kinds of program, with a TTL or without.
func (c *indexClient) drawTables(n *node) (table.Table[record], table.Table[oldRecord]) {
	old := table.Of[oldRecord](n.db, tableName)
	if c.r.IntN(3) == 0 {
		ttl := time.Duration(1+c.r.IntN(1500)) * time.Millisecond
		return n.indexes.records.WithTTL(ttl), old.WithTTL(ttl)
	}
	return n.indexes.records.WithoutTTL(), old.WithoutTTL()
}

func (c *indexClient) put(ctx context.Context, n *node, call *indexCall) error {
	records, old := c.drawTables(n)
	w := c.drawWrite(n.program)
	call.writes = []write{w}
	if n.program.isOld() {
		return old.Put(ctx, w.key, w.old())
	}
	return records.Put(ctx, w.key, w.value)
}

// update changes one field, and the ID.
func (c *indexClient) update(ctx context.Context, n *node, call *indexCall) error {
	records, old := c.drawTables(n)
	w := c.drawWrite(n.program)
	if n.program.isOld() {
		w.keepsOther = true
		call.writes = []write{w}
		_, err := old.Update(ctx, w.key, func(r *oldRecord, _ bool) error {
			*r = w.old()
			return nil
		})
		return err
	}
	field := c.r.IntN(3)
	_, err := records.Update(ctx, w.key, func(r *record, _ bool) error {
		r.ID = w.value.ID
		switch field {
		case 0:
			r.Name = w.value.Name
		case 1:
			r.Seat = w.value.Seat
		case 2:
			r.Score = w.value.Score
		}
		call.writes = []write{{row: row{key: w.key, value: *r}}}
		return nil
	})
	return err
}

// deleteOrRewrite takes no unique value, so it records no write that could explain a refusal.
func (c *indexClient) deleteOrRewrite(ctx context.Context, n *node, _ *indexCall) error {
	if c.r.IntN(2) == 0 {
		return table.Of[[]byte](n.db, tableName).Delete(ctx, c.drawKey()) // as an operator does
	}
	score := drawScore(c.r)
	return n.indexes.records.Rewrite(ctx, hotKeys[c.r.IntN(len(hotKeys))][:1], func(_ *table.Tx, r *table.Row[record]) error {
		r.Value.ID = c.newID()
		r.Value.Score = score
		return nil
	})
}

// transact looks rows up before and after its writes, if it has any. It scans no table, so only what the lookups
// have read protects it from phantoms.
func (c *indexClient) transact(ctx context.Context, n *node, call *indexCall) error {
	records := n.indexes.records.WithoutTTL()
	first, second := drawQuery(c.r, n.program), drawQuery(c.r, n.program)
	writes := make([]write, c.r.IntN(3))
	for i := range writes {
		writes[i] = write{row: row{key: c.drawKey(), value: drawRecord(c.r, c.newID())}, deleted: i > 0 && c.r.IntN(3) == 0}
	}
	swaps := len(writes) == 2 && !writes[1].deleted && c.r.IntN(2) == 0
	return n.db.Atomically(ctx, func(tx *table.Tx) (err error) {
		call.writes = append(call.writes[:0], writes...)
		call.before, err = pagesOf(first, first.rangeOf(n.indexes).In(tx))
		if err == nil && swaps {
			err = swap(records.In(tx), &call.writes[0], &call.writes[1])
		}
		if err != nil {
			return err
		}
		for _, w := range call.writes {
			if err := w.perform(records.In(tx)); err != nil {
				return err
			}
		}
		call.after, err = pagesOf(second, second.rangeOf(n.indexes).In(tx))
		return err
	})
}

// swap gives each write the present fields of the other's row, so that both take a value that is not free before.
func swap(records table.TxTable[record], a, b *write) error {
	for _, pair := range [][2]*write{{a, b}, {b, a}} {
		other, err := records.Get(pair[1].key)
		if err != nil && !errors.Is(err, table.ErrNotFound) {
			return err
		}
		other.Value.ID = pair[0].value.ID
		pair[0].value = other.Value
	}
	return nil
}

func (w write) perform(records table.TxTable[record]) error {
	if w.deleted {
		return records.Delete(w.key)
	}
	return records.Put(w.key, w.value)
}

// pagesOf returns up to three pages.
func pagesOf(q query, r reader) (pages []lookup, _ error) {
	for more := true; more && len(pages) < 3; {
		l, err := q.ask(r)
		if err != nil {
			return nil, err
		}
		pages = append(pages, l)
		q, more = l.nextPage()
	}
	return pages, nil
}
