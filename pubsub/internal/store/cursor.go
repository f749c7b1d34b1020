package store

import (
	"fmt"
	"slices"
)

// maxCursorBytes limits the memory of a Cursor.
const maxCursorBytes = 8 << 20

// A Cursor reads single entries. It keeps the blocks that it has not read to their end, because a
// group reads at one place for each busy key. It is not safe for concurrent use.
type Cursor struct {
	Store  *Store
	blocks []cachedBlock // the latest is last
}

type cachedBlock struct {
	entries  []Entry
	bytes    int
	finished bool // the latest Get was for its last entry
}

// Get returns an entry that has been synced. The caller must not change its data.
func (c *Cursor) Get(offset uint64) (Entry, error) {
	for i := len(c.blocks) - 1; i >= 0; i-- {
		b := &c.blocks[i]
		if n := offset - b.entries[0].Offset; n < uint64(len(b.entries)) {
			b.finished = int(n) == len(b.entries)-1
			return b.entries[n], nil
		}
	}
	entries, err := c.Store.readBlocks(offset, 0)
	if err != nil {
		return Entry{}, err
	}
	if len(entries) == 0 {
		return Entry{}, fmt.Errorf("%w: %s ends before offset %d", ErrCorrupt, c.Store.config.Dir, offset)
	}
	c.add(entries)
	return c.Get(offset)
}

func (c *Cursor) add(entries []Entry) {
	const entrySize = 72 // an Entry, and its record without the data
	bytes := 0
	for _, e := range entries {
		bytes += entrySize + len(e.Data)
	}
	c.blocks = slices.DeleteFunc(c.blocks, func(b cachedBlock) bool { return b.finished })
	firstKept := len(c.blocks)
	for total := bytes; firstKept > 0 && total < maxCursorBytes; firstKept-- {
		total += max(c.blocks[firstKept-1].bytes, blockSize)
	}
	c.blocks = append(slices.Delete(c.blocks, 0, firstKept), cachedBlock{entries: entries, bytes: bytes})
}

// Release frees the blocks.
func (c *Cursor) Release() { c.blocks = nil }
