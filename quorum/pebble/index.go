package pebble

import (
	"errors"
	"iter"

	"github.com/cockroachdb/pebble/v2"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/ring"
)

// An index is the hashtree.Index of a Storage.
type index struct{ s *Storage }

func (x index) Totals() hashtree.Totals { return x.s.sums.getTotals() }

func (x index) Err() error {
	if err := x.s.failure.Load(); err != nil {
		return withDirectory(x.s.dir, *err)
	}
	if err := x.s.damage.Load(); err != nil {
		return *err
	}
	return withDirectory(x.s.dir, x.s.files.failure())
}

func (x index) Get(key string) (e hashtree.Entry, err error) {
	err = x.s.use(func() (err error) {
		e, err = x.s.entries.get(key, func() (hashtree.Entry, error) { return x.readEntry(key) })
		return err
	})
	return e, err
}

// readEntry computes the entry from the record, so that the cache of blocks need not hold the stored
// entries, too. The caller is in use.
func (x index) readEntry(key string) (e hashtree.Entry, err error) {
	r, err := x.s.readRecord(key)
	if !errors.Is(err, quorum.ErrCorrupt) && !pebble.IsCorruptionError(err) {
		return entryOf(key, r), err
	}
	stored := entryKey(hashTag, ring.Hash(key), key)
	err = readValue(x.s.db, stored, func(value []byte) (err error) {
		e, err = decodeEntry(stored, value)
		return err
	})
	return e, err
}

// ascend visits the entries from lower to below upper, until visit returns false.
func (x index) ascend(lower, upper []byte, visit func(hashtree.Entry) bool) error {
	return x.s.ascend(lower, upper, func(key, value []byte) (bool, error) {
		e, err := decodeEntry(key, value)
		return err == nil && visit(e), err
	})
}

func (x index) ascendSpan(span ring.Span, visit func(hashtree.Entry) bool) error {
	return x.ascend(entryKey(hashTag, span.Start, ""), keyAfter(entryKey(hashTag, span.End, "")), visit)
}

func (x index) List(spans []ring.Span, limit int) (entries []hashtree.Entry, err error) {
	for i := 0; i < len(spans) && len(entries) <= limit && err == nil; i++ {
		err = x.ascendSpan(spans[i], func(e hashtree.Entry) bool {
			if len(entries) > limit && e.Hash != entries[len(entries)-1].Hash {
				return false
			}
			entries = append(entries, e)
			return true
		})
	}
	return entries, err
}

func (x index) ListKeys(prefix, from string, limit int) ([]hashtree.Entry, error) {
	entries, _, err := x.ListValues(prefix, from, limit, -1)
	return entries, err
}

// ListValues is ListKeys, but also returns the values of the first entries, at most maxBytes in total.
func (x index) ListValues(prefix, from string, limit, maxBytes int) (entries []hashtree.Entry, values [][]byte, err error) {
	err = x.s.ascendRecords(prefix, from, func(key string, r quorum.Record) bool {
		entries = append(entries, entryOf(key, r))
		if maxBytes -= len(r.Value); maxBytes >= 0 {
			values = append(values, r.Value)
		}
		return len(entries) < limit
	})
	return entries, values, err
}

func (x index) Ended(before int64) iter.Seq2[[]hashtree.Entry, error] {
	const pageSize = 1024
	return func(yield func([]hashtree.Entry, error) bool) {
		for from := []byte{endTag}; ; {
			var page []hashtree.Entry
			err := x.ascend(from, entryKey(endTag, uint64(before), ""), func(e hashtree.Entry) bool {
				page = append(page, e)
				return len(page) < pageSize
			})
			if len(page) == pageSize { // before yield, which may change the page
				end, _ := page[pageSize-1].End()
				from = entryKey(endTag, uint64(end), page[pageSize-1].Key+"\x00")
			}
			if !yield(page, err) || err != nil || len(page) < pageSize {
				return
			}
		}
	}
}

func (x index) Sum(spans []ring.Span) (total uint64, err error) {
	for _, span := range spans {
		sum, err := x.sumOfSpan(span)
		if err != nil {
			return 0, err
		}
		total += sum
	}
	return total, nil
}

func (x index) sumOfSpan(span ring.Span) (sum uint64, err error) {
	first, end := int(bucketOf(span.Start)), int(bucketOf(span.End))+1
	cutsFirst, cutsLast := span.Start&bucketMask != 0, span.End&bucketMask != bucketMask
	if first+1 == end && (cutsFirst || cutsLast) { // a range in which two nodes differ
		err = x.ascendSpan(span, func(e hashtree.Entry) bool {
			sum += e.Digest
			return true
		})
		return sum, err
	}
	var head, tail split
	if cutsFirst {
		head, err = x.splitAt(span.Start)
		first++
	}
	if cutsLast && err == nil {
		tail, err = x.splitAt(span.End + 1)
		end--
	}
	return head.rest + x.s.sums.ofBuckets(first, end) + tail.below, err
}

func (x index) splitAt(hash uint64) (split, error) {
	if known, valid := x.s.sums.getSplit(hash); valid {
		return known, nil
	}
	var parts split
	err := x.ascendSpan(ring.Span{Start: hash &^ bucketMask, End: hash | bucketMask}, func(e hashtree.Entry) bool {
		if e.Hash < hash {
			parts.below += e.Digest
		} else {
			parts.rest += e.Digest
		}
		return true
	})
	if err == nil {
		x.s.sums.setSplit(hash, parts)
	}
	return parts, err
}
