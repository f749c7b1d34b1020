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
	spares [][]byte      // the buffers of finished blocks
}

type cachedBlock struct {
	entries  []Entry
	buffer   []byte // has their data
	bytes    int
	finished bool // the latest Get was for its last entry
}

// Get returns an entry that has been synced. Its data is valid until the next call of the Cursor,
// and the caller must not change it.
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
	buffer := c.takeBuffer()
	entries, err := c.Store.readBlocks(offset, 1, &buffer)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, fmt.Errorf("%w: %s ends before offset %d", ErrCorrupt, c.Store.config.Dir, offset)
	}
	c.add(entries, buffer)
	return &c.blocks[len(c.blocks)-1], nil
}

// takeBuffer removes the finished blocks, and returns a buffer that is no longer used, or nil.
func (c *Cursor) takeBuffer() (buffer []byte) {
	const maxSpares = 8
	c.blocks = slices.DeleteFunc(c.blocks, func(b cachedBlock) bool {
		if b.finished && len(c.spares) < maxSpares && cap(b.buffer) <= 2*blockSize {
			c.spares = append(c.spares, b.buffer)
		}
		return b.finished
	})
	if last := len(c.spares) - 1; last >= 0 {
		buffer = c.spares[last]
		c.spares = slices.Delete(c.spares, last, last+1)
	}
	return buffer
}

func (c *Cursor) add(entries []Entry, buffer []byte) {
	const entrySize = 72 // an Entry, and its record without the data
	bytes := 0
	for _, e := range entries {
		bytes += entrySize + len(e.Data)
	}
	firstKept := len(c.blocks)
	for total := bytes; firstKept > 0 && total < maxCursorBytes; firstKept-- {
		total += max(c.blocks[firstKept-1].bytes, blockSize)
	}
	c.blocks = append(slices.Delete(c.blocks, 0, firstKept), cachedBlock{entries: entries, buffer: buffer, bytes: bytes})
}

// Release frees the blocks.
func (c *Cursor) Release() { c.blocks, c.spares = nil, nil }
