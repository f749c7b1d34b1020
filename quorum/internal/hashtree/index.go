package hashtree

import (
	"iter"
	"math"
	"slices"

	"github.com/parley-go/parley/ring"
)

// An Index has an entry for each record of a node. It is a Tree in memory, unless the Storage
// keeps one on disk. It is safe for concurrent use.
type Index interface {
	Ranges
	// Get returns the entry of a key, or the zero Entry.
	Get(key string) (Entry, error)
	// Totals describes all entries.
	Totals() Totals
	// ListKeys returns the first entries, at most limit, whose keys have the prefix and are not
	// below from. They are sorted by key.
	ListKeys(prefix, from string, limit int) ([]Entry, error)
	// Ended yields the entries whose End is before a Time, some at a time. The index may change
	// in between.
	Ended(before int64) iter.Seq2[[]Entry, error]
	// Err returns what is wrong with the disk of the index, or nil.
	Err() error
}

// Ranges finds entries by their hashes. Spans are sorted and do not overlap.
type Ranges interface {
	// Sum returns the sum of the digests in the spans.
	Sum(spans []ring.Span) (uint64, error)
	// List returns the entries in the spans, in the order of their hashes. It may stop when it
	// has more than limit, but not between two entries with the same hash.
	List(spans []ring.Span, limit int) ([]Entry, error)
}

// Totals describe the entries of an index.
type Totals struct {
	Keys, Tombstones int
	Newest           int64 // the highest Time, also of entries that were removed
}

// Replace accounts for an entry that replaces another one. Either may be zero.
func (t *Totals) Replace(old, e Entry) {
	t.count(old, -1)
	t.count(e, 1)
	t.Newest = max(t.Newest, e.Time)
}

func (t *Totals) count(e Entry, n int) {
	if e.Deleted {
		t.Tombstones += n
	} else if e.Key != "" {
		t.Keys += n
	}
}

// From returns the span of all hashes from start on.
func From(start uint64) []ring.Span { return []ring.Span{{Start: start, End: math.MaxUint64}} }

// Pages yields the entries in the spans, some at a time. They may change in between.
func Pages(x Ranges, spans []ring.Span) iter.Seq2[[]Entry, error] {
	return func(yield func([]Entry, error) bool) {
		for rest := spans; len(rest) > 0; {
			page, err := x.List(rest, pageSize)
			next := uint64(0)
			if len(page) > pageSize { // before yield, which may change the page
				next = page[len(page)-1].Hash + 1
			}
			if !yield(page, err) || err != nil || next == 0 {
				return
			}
			rest = clip(rest, From(next)[0])
		}
	}
}

// A Summary describes a range: by its keys if there are few, and otherwise by the sums
// of its children.
type Summary struct {
	Sums    []uint64
	Entries []Entry
}

// Summarize returns the summary of the keys that are both in p and in the spans.
func Summarize(x Ranges, p Prefix, spans []ring.Span) (Summary, error) {
	if p.Depth == MaxDepth {
		entries, err := x.List(p.Clip(spans), math.MaxInt)
		return Summary{Entries: entries}, err
	}
	entries, err := x.List(p.Clip(spans), LeafSize)
	if err != nil || len(entries) <= LeafSize {
		return Summary{Entries: entries}, err
	}
	sums := make([]uint64, FanOut)
	for i := range sums {
		if sums[i], err = x.Sum(p.Child(i).Clip(spans)); err != nil {
			return Summary{}, err
		}
	}
	return Summary{Sums: sums}, nil
}

// clip returns the parts of the sorted spans that are in s.
func clip(spans []ring.Span, s ring.Span) []ring.Span {
	spans = slices.Clone(overlapping(spans, s))
	if last := len(spans) - 1; last >= 0 {
		spans[0].Start, spans[last].End = max(spans[0].Start, s.Start), min(spans[last].End, s.End)
	}
	return spans
}
