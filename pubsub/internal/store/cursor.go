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
	b, err := c.blockOf(offset)
	if err != nil {
		return Entry{}, err
	}
	b.finished = offset+1 == b.end()
	return b.entries[offset-b.entries[0].Offset], nil
}

// Preload reads up to count entries from an offset on, so that Get need not wait for them.
func (c *Cursor) Preload(offset uint64, count int) {
	_, end := c.Store.Bounds()
	end = min(end, offset+uint64(count))
	for bytes := 0; offset < end && bytes < readAheadBytes; {
		b, err := c.blockOf(offset)
		if err != nil {
			return // Get reports it
		}
		offset, bytes = b.end(), bytes+b.bytes
	}
}

func (b *cachedBlock) end() uint64 { return b.entries[0].Offset + uint64(len(b.entries)) }

func (c *Cursor) blockOf(offset uint64) (*cachedBlock, error) {
	for i := len(c.blocks) - 1; i >= 0; i-- {
		if b := &c.blocks[i]; b.entries[0].Offset <= offset && offset < b.end() {
			return b, nil
		}
	}
	entries, err := c.Store.readBlocks(offset, 0, nil)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, fmt.Errorf("%w: %s ends before offset %d", ErrCorrupt, c.Store.config.Dir, offset)
	}
	c.add(entries)
	return &c.blocks[len(c.blocks)-1], nil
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
