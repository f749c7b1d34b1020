package tcp

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/parley-go/parley/internal/service"
)

// This file removes the frames of cancelled calls from the queues, so that they do not delay the
// calls that follow an overload. The buffer that the writer has taken is always sent whole.

// withdrawRequest removes the request of a cancelled call, or else tells the peer to cancel it.
func (s *stream) withdrawRequest(ctx context.Context, id uint64) {
	cancel := header{kind: kindCancel, id: id}
	switch {
	case service.MustDeliver(ctx):
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return // the handler has its own timeout, and a cancel right behind the request would keep it from running
		}
	case s.queue.withdraw(id):
		return
	case s == s.conn.large:
		// This copy waits for no large body in the queue or the socket. It may overtake the
		// request; see earlyCancels.
		s.conn.small.sendControl(cancel)
	}
	s.sendControl(cancel)
}

// withdrawResponse removes the response to a cancelled call.
func (c *conn) withdrawResponse(id uint64) {
	if !c.large.queue.withdraw(id) {
		c.small.queue.withdraw(id)
	}
}

// noteCall lets withdraw find the frame that was pushed last. It notes at most largestMaxCalls
// frames, so that a faulty peer cannot make the lists longer. The caller holds mu.
func (q *sendQueue) noteCall(id uint64) {
	if q.calls < largestMaxCalls {
		last := &q.buffers[len(q.buffers)-1]
		last.calls = append(last.calls, id)
		q.calls++
	}
}

// withdraw removes the request or response of a call, and reports whether it was queued.
func (q *sendQueue) withdraw(id uint64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i := range q.buffers {
		b := &q.buffers[i]
		position := slices.Index(b.calls, id)
		if position < 0 {
			continue
		}
		b.calls = slices.Delete(b.calls, position, position+1)
		q.calls--
		q.queued -= b.removeFrame(id, q.checksums)
		if len(b.bytes) == 0 {
			q.removeBuffer(i)
		} else {
			q.mergeIntoPrevious(i + 1)
		}
		q.mergeIntoPrevious(i)
		return true
	}
	return false
}

// removeFrame removes the request or response of a call that the buffer has, and returns its frameSize.
func (b *queuedBuffer) removeFrame(id uint64, checksums bool) (size int) {
	var f frame
	var start, end int
	for f.id != id || f.kind != kindRequest && f.kind != kindResponse {
		start = end
		end += lengthSize + int(binary.LittleEndian.Uint32(b.bytes[start:]))
		_ = f.parse(b.bytes[start+lengthSize : end]) // this node has encoded the frame
	}
	content := len(f.name) + len(f.body)
	if checksums {
		content -= checksumSize
	}
	size = frameOverhead + content
	b.bytes = append(b.bytes[:start], b.bytes[end:]...)
	b.size -= size
	b.frames.removeCall(f.kind, content-f.metadataSize)
	return size
}

// mergeIntoPrevious moves the frames of buffer i to the buffer before it, if both exist and the frames
// fit. Otherwise a few short frames could keep many large buffers. The caller holds mu.
func (q *sendQueue) mergeIntoPrevious(i int) {
	if i == 0 || i >= len(q.buffers) {
		return
	}
	to, from := &q.buffers[i-1], &q.buffers[i]
	if len(to.bytes)+len(from.bytes) > cap(to.bytes) {
		return
	}
	to.bytes = append(to.bytes, from.bytes...)
	to.calls = append(to.calls, from.calls...)
	to.size += from.size
	to.control += from.control
	to.frames.addAll(from.frames)
	q.removeBuffer(i)
}

// removeBuffer frees a buffer whose frames are no longer needed. The caller holds mu.
func (q *sendQueue) removeBuffer(i int) {
	q.freeBuffer(q.buffers[i])
	q.buffers = slices.Delete(q.buffers, i, i+1)
}
