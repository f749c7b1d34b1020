package bolt

import (
	"cmp"
	"errors"
	"fmt"
	"io"

	"github.com/parley-go/parley/quorum"
)

// A checkResult is what a pass over all pages of a file has found.
type checkResult struct {
	found    summary // of the values that can be reached
	damage   string  // why the file must be rebuilt; "" if it need not
	complete bool    // the file provably has all its keys and no others; values may be damaged
}

// A visitor gets the keys of a file, except for the summary.
type visitor func(bucket string, e element)

// checkFile reads a whole file. It returns an error if the file cannot even be rebuilt.
func checkFile(file *io.SectionReader, pageSize int, visit visitor) (c checkResult, err error) {
	r, err := newPageReader(file, pageSize)
	if err != nil {
		return c, err
	}
	var buckets []element
	r.walkRoot(func(e element) { buckets = append(buckets, e) })
	if len(buckets) == 0 && r.damage == "" && r.commit < metaPages {
		return checkResult{complete: true}, nil // the first Open ended before its commit
	}
	var names []string
	var savedSummary []byte
	var badValues bool
	for _, bucket := range buckets {
		name := string(bucket.key)
		if len(bucket.value) < bucketHeaderSize {
			continue
		}
		names = append(names, name)
		r.walkBucket(bucket.value, func(e element) {
			if bucket.flags != 1 || e.flags != 0 {
				r.damage = cmp.Or(r.damage, fmt.Sprintf("key %q has wrong flags", e.key))
			}
			if name == stateBucket && string(e.key) == summaryKey {
				savedSummary = e.value
				return
			}
			badValues = badValues || !hasChecksum(e.key, e.value)
			c.found.toggle(name, e.key, e.value)
			visit(name, e)
		})
	}
	r.checkFreeList()

	saved, err := decodeSummary(savedSummary)
	switch {
	case r.err != nil:
		return c, r.err
	case errors.Is(err, quorum.ErrNewerFormat):
		return c, err
	case len(names) != 2 || names[0] != recordsBucket || names[1] != stateBucket:
		return c, fmt.Errorf("%w: the database has the buckets %q instead of %q and %q", quorum.ErrCorrupt, names, recordsBucket, stateBucket)
	case r.damagedMeta:
	case r.freeList != noFreeList:
		// Only release 2 saves a free list, and it does not update the summary. Without that, a
		// wrong checksum can mean that the key is damaged.
		c.complete = r.damage == "" && !badValues
	default:
		c.complete = err == nil && saved.Commit == r.commit && saved.Keys == c.found.Keys && (badValues || saved.Values == c.found.Values)
	}
	c.found.Incomplete, c.damage = saved.Incomplete || !c.complete, r.damage
	c.found.Commit = r.commit
	if !c.complete {
		c.damage = cmp.Or(c.damage, "keys are missing or damaged")
	}
	return c, nil
}
