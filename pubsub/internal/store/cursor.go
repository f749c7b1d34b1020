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

	scattered scattered
}

type cachedBlock struct {
	first, end uint64 // the offset of its first entry, and that after its last
	entries    []Entry
	buffer     []byte // has their data
	bytes      int
	finished   bool // the latest Get was for its last entry
}

// Get returns an entry that has been synced. Its data is valid until the next call of the Cursor,
// and the caller must not change it.
func (c *Cursor) Get(offset uint64) (Entry, error) {
	x := &c.scattered
	if x.latest.Offset == offset && offset != 0 {
		return x.latest, nil
	}
	b := c.cached(offset)
	if b == nil && x.isOn && len(x.layouts) > 0 {
		if e, ok := x.get(c.Store, offset); ok {
			return e, nil
		}
	}
	if b == nil {
		var err error
		if b, err = c.read(offset); err != nil {
			return Entry{}, err
		}
	}
	b.finished = offset+1 == b.end
	return b.entries[offset-b.first], nil
}

// Preload reads up to count entries from an offset on, so that Get need not wait for them.
func (c *Cursor) Preload(offset uint64, count int) {
	_, end := c.Store.Bounds()
	end = min(end, offset+uint64(count))
	for bytes := 0; offset < end && bytes < readAheadBytes; {
		b := c.cached(offset)
		if b == nil {
			var err error
			if b, err = c.read(offset); err != nil {
				return // Get reports it
			}
		}
		offset, bytes = b.end, bytes+b.bytes
	}
}

// cached returns the block with an entry, or nil.
func (c *Cursor) cached(offset uint64) *cachedBlock {
	for i := len(c.blocks) - 1; i >= 0; i-- {
		if b := &c.blocks[i]; b.first <= offset && offset < b.end {
			return b
		}
	}
	return nil
}

// read adds the block with an entry.
func (c *Cursor) read(offset uint64) (*cachedBlock, error) {
	buffer := c.takeBuffer()
	entries, err := c.Store.readBlocks(offset, 1, &buffer)
	if err != nil {
		return nil, err
	}
	if len(entries) == 0 {
		return nil, fmt.Errorf("%w: %s ends before offset %d", ErrCorrupt, c.Store.config.Dir, offset)
	}
	c.scattered.bytesRead += len(buffer)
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
	for i := 0; i < firstKept && c.scattered.isOn; i++ {
		c.scattered.remember(c.Store.fileOf(c.blocks[i].first), &c.blocks[i])
	}
	first := entries[0].Offset
	b := cachedBlock{first: first, end: first + uint64(len(entries)), entries: entries, buffer: buffer, bytes: bytes}
	c.blocks = append(slices.Delete(c.blocks, 0, firstKept), b)
}

// Release frees the blocks.
func (c *Cursor) Release() {
	c.scattered.closeFiles()
	*c = Cursor{Store: c.Store}
}
