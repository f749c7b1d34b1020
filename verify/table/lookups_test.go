package table_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/parley-go/parley/raft/table"
)

// A query is a range, and what a call asks of it.
type query struct {
	order   order
	method  string // "Get", "Count" or "Scan"
	reverse bool

	group            bound // Is for the first of two fields; without it, the others are for that field
	is, from, before bound

	pageSize int
	after    *row   // the last one of the previous page
	cursor   string // of that row
}

// A bound is a value of a field, or a place in someNames or someKeys.
type bound struct {
	set   bool
	value int
}

var someKeys = []string{"", "a", "a1", "b1", "k", "k1", "l", "m0", "m2", "n", "z", "z1", "zz"} // in order

func drawQuery(r *rand.Rand, p program) query {
	q := query{method: []string{"Get", "Count", "Scan", "Scan"}[r.IntN(4)], reverse: r.IntN(2) == 0, pageSize: 1 + r.IntN(5)}
	q.order = order(r.IntN(int(byKey) + 1))
	for !p.has(q.order) {
		q.order = order(r.IntN(int(byKey) + 1))
	}
	if hasTwoFields := q.order == bySeat || q.order == byGroup; hasTwoFields {
		q.group = bound{r.IntN(4) > 0, r.IntN(groups)}
	}
	draw := func(set bool) bound {
		switch {
		case q.order == byKey:
			return bound{set, r.IntN(len(someKeys))}
		case q.order == byName:
			return bound{set, r.IntN(len(someNames))}
		case q.order == byScore || (q.order == byGroup && q.group.set):
			return bound{set, drawScore(r)}
		}
		return bound{set, r.IntN(seats)}
	}
	q.is = draw(r.IntN(4) == 0 || (q.method == "Get" && r.IntN(4) > 0))
	q.from = draw(r.IntN(3) == 0)
	q.before = draw(r.IntN(3) == 0)
	return q
}

// narrow applies the bounds of a query to the next field of an index.
func narrow[A any](x table.Index[record, A], q query, valueOf func(int) A) table.Range[record] {
	if q.from.set {
		x = x.From(valueOf(q.from.value))
	}
	if q.before.set {
		x = x.Before(valueOf(q.before.value))
	}
	r := x.Range
	if q.is.set {
		r = x.Is(valueOf(q.is.value))
	}
	if q.reverse {
		return r.Reverse()
	}
	return r
}

func (q query) rangeOf(x indexes) table.Range[record] {
	itself := func(n int) int { return n }
	pair := x.group
	switch q.order {
	case byKey:
		return narrow(table.Keys(x.records, ""), q, func(i int) string { return someKeys[i] })
	case byName:
		return narrow(x.name, q, func(i int) string { return someNames[i] })
	case byScore:
		return narrow(x.score, q, itself)
	case bySeat:
		pair = x.seat
	}
	if q.group.set {
		return narrow(pair.Is(q.group.value), q, itself)
	}
	return narrow(pair.Index, q, itself)
}

// An answer is what a query has returned.
type answer struct {
	count int // of Count; for Get it is 0, 1, or 2 for several
	rows  []row
}

func (a answer) equal(b answer) bool { return a.count == b.count && slices.Equal(a.rows, b.rows) }

func (a answer) String() string {
	parts := []string{fmt.Sprint("the count ", a.count)}
	for _, r := range a.rows {
		parts = append(parts, fmt.Sprintf("%.4s: %+v", r.key, r.value))
	}
	return strings.Join(parts, ", ")
}

// A reader has the methods of a TxRange.
type reader interface {
	Get() (table.Row[record], error)
	Count() (int, error)
	Scan(after string) iter.Seq2[table.Row[record], error]
}

// outside is a reader for a Range.
type outside struct {
	ctx context.Context
	r   table.Range[record]
}

func (o outside) Get() (table.Row[record], error) { return o.r.Get(o.ctx) }
func (o outside) Count() (int, error)             { return o.r.Count(o.ctx) }

func (o outside) Scan(after string) iter.Seq2[table.Row[record], error] {
	return o.r.Scan(o.ctx, after)
}

// A lookup is a query with its answer.
type lookup struct {
	query
	got        answer
	lastCursor string
}

func (q query) ask(r reader) (l lookup, err error) {
	l.query = q
	switch q.method {
	case "Count":
		l.got.count, err = r.Count()
	case "Get":
		l.got, err = get(r)
	case "Scan":
		for found, err := range r.Scan(q.cursor) {
			if err != nil {
				return l, err
			}
			l.got.rows = append(l.got.rows, row{key: found.Key, value: found.Value})
			l.lastCursor = found.Cursor
			if len(l.got.rows) == q.pageSize {
				break
			}
		}
	}
	return l, err
}

func get(r reader) (answer, error) {
	found, err := r.Get()
	switch {
	case errors.Is(err, table.ErrNotFound):
		return answer{}, nil
	case errors.Is(err, table.ErrDuplicate):
		return answer{count: 2}, nil
	}
	return answer{1, []row{{key: found.Key, value: found.Value}}}, err
}

// nextPage returns the query for the page after a full one.
func (l lookup) nextPage() (next query, more bool) {
	if l.method != "Scan" || len(l.got.rows) < l.pageSize {
		return next, false
	}
	next = l.query
	next.after = &l.got.rows[l.pageSize-1]
	next.cursor = l.lastCursor
	return next, true
}

// filter returns the right answer, without any index.
func (q query) filter(all picture) (a answer) {
	var matches []*row
	for _, r := range all {
		if q.matches(r) && (q.after == nil || q.compare(r, q.after) > 0) {
			matches = append(matches, r)
		}
	}
	limit := q.pageSize
	switch {
	case q.method == "Count":
		return answer{count: len(matches)}
	case q.method == "Get" && q.order == byName && q.is == bound{true, 0}: // the empty name identifies no row
		return answer{}
	case q.method == "Get" && len(matches) > 1:
		return answer{count: 2}
	case q.method == "Get":
		a.count = len(matches)
	}
	slices.SortFunc(matches, q.compare)
	for _, r := range matches[:min(limit, len(matches))] {
		a.rows = append(a.rows, row{key: r.key, value: r.value})
	}
	return a
}

func (q query) matches(r *row) bool {
	f := q.order.fieldsOf(r.value)
	if q.group.set && f[0] != q.group.value {
		return false
	}
	compareTo := func(b bound) int {
		switch {
		case q.order == byKey:
			return strings.Compare(r.key, someKeys[b.value])
		case q.group.set:
			return cmp.Compare(f[1], b.value)
		}
		return cmp.Compare(f[0], b.value)
	}
	isOther := q.is.set && compareTo(q.is) != 0
	isTooLow := q.from.set && compareTo(q.from) < 0
	isTooHigh := q.before.set && compareTo(q.before) >= 0
	return !isOther && !isTooLow && !isTooHigh
}

// compare gives the order in which a scan yields the rows.
func (q query) compare(a, b *row) int {
	if q.reverse {
		a, b = b, a
	}
	f, g := q.order.fieldsOf(a.value), q.order.fieldsOf(b.value)
	return cmp.Or(slices.Compare(f[:], g[:]), strings.Compare(a.key, b.key))
}
