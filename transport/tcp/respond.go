package tcp

import (
	"time"

	"github.com/parley-go/parley/internal/service"
)

// The size of a response is unknown until its handler returns, and then it is too late to refuse
// the request. So a node stops starting handlers well before a peer has used its share of the
// memory, and drops a response only if the handlers that were running need more than the rest.
// Requests wait for room and responses do not, because a response that waits holds memory, too.

const (
	// readPatience is how long a request waits for room while its peer reads nothing.
	readPatience = 250 * time.Millisecond
	// maxWaiting is how many requests of one connection may wait for room. Each has a goroutine.
	maxWaiting = 512
)

// A droppedResponse describes a response for which there was no room.
type droppedResponse struct {
	service string
	size    int64
}

// answer runs the handler of a request, unless its caller has given up or has no room.
func (c *conn) answer(r *request) {
	hasRoom := c.expectsRoom(r.name) || c.waitForRoom(r)
	if r.ctx.ended() {
		return
	}
	if !hasRoom {
		r.release()
		c.refuseOverflow(r.id, statusOverflow, c.describeRefusedRequest())
		return
	}
	service.Answer(r.handlerContext(), &c.t.services, r.name, c.peer.name, r.body, r)
	if r.dropped > 0 { // only now, so that no response is held while this waits for a lock
		c.lastDropped.Store(&droppedResponse{service: string(r.name), size: int64(r.dropped)})
		c.refuseOverflow(r.id, statusResponseDropped, c.describeDroppedResponse())
	}
}

// waitForRoom waits as long as the peer reads, and reports whether there is room then. Each written
// buffer lets only one request pass, so that the handlers do not all start together.
func (c *conn) waitForRoom(r *request) bool {
	waiting := c.waiting.Add(1)
	defer c.waiting.Add(-1)
	if waiting > maxWaiting {
		return false
	}
	backlog := c.large
	if c.small.queue.reserved.Load() > c.large.queue.reserved.Load() {
		backlog = c.small
	}
	ticker := time.NewTicker(readPatience)
	defer ticker.Stop()
	written := backlog.writes.Load()
	for {
		select {
		case <-r.ctx.Done():
			return false
		case <-c.bufferWritten:
			if c.expectsRoom(r.name) {
				return true
			}
		case <-ticker.C:
			before := written
			written = backlog.writes.Load()
			if written == before {
				// The refusals of other requests make room, but not for a peer that does not read.
				return backlog.queue.reserved.Load() == 0 && c.expectsRoom(r.name)
			}
		}
	}
}

// expectsRoom reports whether a response of a service is likely to fit. It is not if as many
// responses again as the peer has left unread would not fit, or if the last dropped response was
// of this service and would be dropped again. Large responses hold up only the services that have
// had one.
func (c *conn) expectsRoom(service []byte) bool {
	small := c.small.queue.reserved.Load()
	unread := small + c.large.queue.reserved.Load() + c.replying.Load()
	if unread > 0 && !c.peer.memory.fits(unread) && (small > 0 || c.hasHadLargeResponse(service)) {
		return false
	}
	last := c.lastDropped.Load()
	if last == nil {
		return true
	}
	if c.peer.memory.fits(3 * last.size) { // the handler's bytes, and a buffer of up to twice their size
		c.lastDropped.Store(nil)
		return true
	}
	return last.service != string(service)
}

func (c *conn) hasHadLargeResponse(service []byte) bool {
	c.small.queue.mu.Lock()
	defer c.small.queue.mu.Unlock()
	return c.servicesOnLargeStream[string(service)]
}

func (c *conn) noteLargeResponse(service []byte) {
	c.small.queue.mu.Lock()
	defer c.small.queue.mu.Unlock()
	if !c.servicesOnLargeStream[string(service)] && len(c.servicesOnLargeStream) < maxServices {
		c.servicesOnLargeStream[string(service)] = true
	}
}

// queueResponse queues the response to a request, or drops it. It never waits for the peer.
func (r *request) queueResponse(s status, response []byte) {
	c, size := r.conn, len(response)
	h := header{kind: kindResponse, id: r.id, status: s}
	if size <= requestOverhead {
		queued := c.small.queue.addResponse(h, response)
		if !queued {
			c.refuseOverflow(r.id, statusResponseDropped, c.describeDroppedResponse())
		}
		return
	}
	// Count the handler's bytes until they are copied. Else any number of handlers could wait for
	// the lock of the queue, each with its response.
	if !c.peer.memory.reserve(size) {
		r.dropped = size
		return
	}
	if size > maxSmall {
		c.noteLargeResponse(r.name)
	}
	c.replying.Add(int64(size))
	queued := c.streamFor(size).queue.addResponse(h, response)
	c.replying.Add(-int64(size))
	c.peer.memory.release(size)
	if !queued {
		r.dropped = size
	}
}
