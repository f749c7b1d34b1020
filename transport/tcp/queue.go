package tcp

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/parley-go/parley/transport"
)

// maxControl is the extra room in a full queue, in bytes, for the frames of addControl.
const maxControl = 1 << 20

// errConnClosed means that a connection was closed before it accepted a frame. The frame
// can be sent on another connection.
var errConnClosed = errors.New("connection is closed")

// A sendQueue holds the frames that wait to be written to one stream.
type sendQueue struct {
	limit     int // in bytes
	checksums bool
	pool      *bufferPool

	mu      sync.Mutex
	buffers []queuedBuffer
	queued  int    // size of buffers
	writing int    // size of the buffer that the writer has taken and not yet written
	added   uint64 // frames added by add
	closed  bool
	filled  sync.Cond // signalled when there is something to write, and by close
	written sync.Cond // signalled when there is more room, and by close
}

// A queuedBuffer has whole frames.
type queuedBuffer struct {
	*buffer
	size   int // the sum of frameSize
	frames frameCounts
}

func newSendQueue(limit int, checksums bool, pool *bufferPool) *sendQueue {
	q := &sendQueue{limit: limit, checksums: checksums, pool: pool}
	q.filled.L, q.written.L = &q.mu, &q.mu
	return q
}

// add adds a frame. It returns ErrOverflow if there is no room.
func (q *sendQueue) add(h header, name string, body []byte) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.addLocked(h, name, body)
}

// addLocked is add for a caller that holds mu.
func (q *sendQueue) addLocked(h header, name string, body []byte) error {
	size := frameSize(h, name, body)
	if q.closed {
		return errConnClosed
	}
	if waiting := q.queued + q.writing; waiting+size > q.limit {
		return fmt.Errorf("%w: %d bytes wait to be written", transport.ErrOverflow, waiting)
	}
	q.push(h, name, body)
	q.added++
	return nil
}

// addWhenRoom adds a frame as soon as there is room, and calls before just before that. It drops
// the frame if the queue is closed.
func (q *sendQueue) addWhenRoom(h header, body []byte, before func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for !q.closed && q.queued+q.writing > 0 && q.queued+q.writing+len(body) > q.limit {
		q.written.Wait()
	}
	if !q.closed {
		before()
		q.push(h, "", body)
	}
}

// addControl adds a frame with at most a short body. The reader of a stream uses it. The reader must
// not wait for room, because two nodes whose readers wait for each other would wait for
// ever. addControl returns false if even the extra room of maxControl is full, because the
// peer does not read.
func (q *sendQueue) addControl(h header, body []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.queued+q.writing > q.limit+maxControl {
		return false
	}
	if !q.closed {
		q.push(h, "", body)
	}
	return true
}

// frameSize returns an upper bound for the size of a frame. The queue counts it against
// its limit.
func frameSize(h header, name string, body []byte) int {
	return frameOverhead + len(name) + len(h.metadata) + len(body)
}

// push adds a frame. The caller holds mu.
func (q *sendQueue) push(h header, name string, body []byte) {
	size := frameSize(h, name, body)
	n := len(q.buffers)
	if n == 0 || len(q.buffers[n-1].bytes)+size > cap(q.buffers[n-1].bytes) {
		capacity := maxWrite // for many small frames
		if size > maxSmall {
			capacity = size
		}
		q.buffers = append(q.buffers, queuedBuffer{buffer: q.pool.get(capacity)})
		n++
	}
	last := &q.buffers[n-1]
	last.bytes = appendFrame(last.bytes, h, name, body, q.checksums)
	last.size += size
	q.queued += size
	last.frames.add(h.kind, len(name)+len(body))
	q.filled.Signal()
}

// wait waits until there is something to write. It returns false if the queue is closed and
// empty.
func (q *sendQueue) wait() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.buffers) == 0 && !q.closed {
		q.filled.Wait()
	}
	return len(q.buffers) > 0
}

// take returns the next buffer to write. ok is false if the queue is empty.
func (q *sendQueue) take() (b queuedBuffer, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.buffers) == 0 {
		return b, false
	}
	b = q.buffers[0]
	q.buffers = slices.Delete(q.buffers, 0, 1)
	q.queued -= b.size
	q.writing = b.size
	return b, true
}

// wrote ends the writing of the buffer that take returned.
func (q *sendQueue) wrote(b queuedBuffer) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writing = 0
	q.written.Broadcast()
	q.pool.put(b.buffer)
}

// size returns how many bytes wait to be written.
func (q *sendQueue) size() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.queued + q.writing
}

// framesAdded returns how many frames add has added.
func (q *sendQueue) framesAdded() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.added
}

// close accepts no more frames. The writer still writes those in the queue.
func (q *sendQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closeLocked()
}

// closeLocked is close for a caller that holds mu.
func (q *sendQueue) closeLocked() {
	q.closed = true
	q.filled.Broadcast()
	q.written.Broadcast()
}

// closeAndDiscard closes the queue, empties it, and returns what was in it.
func (q *sendQueue) closeAndDiscard() (discarded frameCounts) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closeLocked()
	for _, b := range q.buffers {
		discarded.addAll(b.frames)
	}
	q.buffers, q.queued = nil, 0
	return discarded
}
