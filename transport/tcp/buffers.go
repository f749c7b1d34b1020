package tcp

import "sync"

const (
	// smallestBuffer is the capacity of the smallest buffers in a bufferPool. Each further
	// size is twice the one before. A body of 64 KiB fits together with its header, and so
	// does a body of any higher power of two.
	smallestBuffer = 65 << 10
	// firstAllocation is the most that a node allocates for a large frame before the body
	// has arrived. A frame with a body of 1 MiB fits.
	firstAllocation = smallestBuffer << 4
)

// A buffer is a byte slice that a bufferPool can take back without allocating.
type buffer struct {
	bytes []byte
	calls []uint64 // in a sendQueue, the numbers of the requests or responses in bytes
}

// A bufferPool keeps buffers for frames that are sent or received.
type bufferPool struct {
	pools [13]sync.Pool // of *buffer, by size; the largest has room for every frame
}

// sizeClass returns the index of the pool for n bytes. Its buffers have the capacity
// smallestBuffer<<index.
func sizeClass(n int) (index int) {
	for smallestBuffer<<index < n {
		index++
	}
	return index
}

// bufferCapacity returns the capacity of the buffer that get returns for n bytes.
func bufferCapacity(n int) int { return smallestBuffer << sizeClass(n) }

// get returns an empty buffer with room for at least n bytes.
func (p *bufferPool) get(n int) *buffer {
	i := sizeClass(n)
	if b, ok := p.pools[i].Get().(*buffer); ok {
		return b
	}
	return &buffer{bytes: make([]byte, 0, smallestBuffer<<i)}
}

// put takes back a buffer that get returned. b may be nil.
func (p *bufferPool) put(b *buffer) {
	if b == nil {
		return
	}
	b.bytes = b.bytes[:0]
	b.calls = b.calls[:0]
	p.pools[sizeClass(cap(b.bytes))].Put(b)
}
