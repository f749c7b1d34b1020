package tcp

import (
	"bytes"
	"context"
	"errors"
	"hash/maphash"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/internal/wait"
)

// The size of a response is unknown until its handler returns, and then it is too late to refuse
// the request. So a response without room waits in the goroutine of its handler, and further
// requests of the peer wait before their handlers start. Both wait only for peers to read, and
// never for a handler, so handlers may call each other.

const (
	// waitingFactor times Config.MaxMemory is the size of the responses that may wait.
	waitingFactor = 4
	// backlogCheck is how often a request that waits looks whether the peer still reads.
	backlogCheck = 250 * time.Millisecond
)

// errStopped ends the wait of a response whose service is being stopped.
var errStopped = errors.New("service was stopped")

// A backlog describes the responses that wait for room in the queue of one stream.
type backlog struct {
	bytes       atomic.Int64  // of these responses and their requests
	lastDropped atomic.Int64  // the size of the last response that has waited in vain, or 0
	turn        chan struct{} // 1 slot; taken by the response that has waited longest
	written     chan struct{} // 1 slot; wakes that response
	start       chan struct{} // 2 slots; each value starts the handler of one request that waits
	watch       stallWatch
}

func newBacklog() *backlog {
	return &backlog{turn: make(chan struct{}, 1), written: make(chan struct{}, 1), start: make(chan struct{}, 2)}
}

// answer runs the handler of a request, unless its caller has given up or does not read.
// Large responses hold up only the services that have had one, and no request that is marked as small.
func (c *conn) answer(r *request) {
	mayStart := !c.small.holdsUpRequests() || c.small.waitToStart(r)
	if mayStart && c.large.holdsUpRequests() && r.mayHaveLargeResponse() {
		mayStart = c.large.waitToStart(r)
	}
	if r.ctx.ended() {
		return
	}
	if !mayStart {
		r.release()
		c.refuseOverflow(r.id, statusOverflow, c.describeRefusedRequest())
		return
	}
	service.Answer(r.handlerContext(), &c.t.services, r.name, c.peer.name, r.body, r)
	if r.dropped { // only now, so that no response is held while this waits for a lock
		r.release()
		c.refuseOverflow(r.id, statusResponseDropped, c.describeDroppedResponse())
	}
}

// holdsUpRequests reports whether new handlers have to wait, because the backlog is high. The
// streams for which responses wait share a threshold of a quarter of MaxMemory equally.
func (s *stream) holdsUpRequests() bool {
	budget := &s.conn.t.memory
	own := s.backlog.bytes.Load()
	isHigh := own > 0 && own*max(1, budget.backlogs.Load()) > budget.limit/4
	return isHigh || s.wouldDropAgain()
}

// wouldDropAgain reports whether nothing has changed since a response has waited in vain.
func (s *stream) wouldDropAgain() bool {
	size := s.backlog.lastDropped.Load()
	if size == 0 {
		return false
	}
	if s.isStalled() && !s.queue.hasRoomForResponse(int(size)) {
		return true
	}
	s.backlog.lastDropped.Store(0)
	return false
}

// isStalled reports whether the peer has read nothing for Config.maxStall. If the peer has read
// everything, the responses wait for room that other peers hold, so those have to read.
func (s *stream) isStalled() bool {
	p := progress{stream: s.writes.Load()}
	if s.queue.size() == 0 {
		p = progress{node: s.conn.t.memory.writes.Load()}
	}
	return s.backlog.watch.unchangedFor(p) >= s.conn.t.config.maxStall
}

// waitToStart waits as long as the peer reads, and reports whether the handler may start. It may
// also start if the stream is idle at two checks in a row, because the running handlers may take
// long, or wait for this one.
func (s *stream) waitToStart(r *request) bool {
	ticker := time.NewTicker(backlogCheck)
	defer ticker.Stop()
	for idleChecks := 0; !s.wouldDropAgain(); {
		if idleChecks == 2 {
			return true
		}
		select {
		case <-r.ctx.Done():
			return false
		case <-s.backlog.start:
			if !s.holdsUpRequests() { // else the value is from before the backlog
				return true
			}
			continue
		case <-ticker.C:
		}
		switch {
		case s.backlog.bytes.Load() == 0 && s.queue.reserved.Load() == 0:
			idleChecks++
		case s.isStalled():
			return false
		default:
			idleChecks = 0
		}
	}
	return false
}

// startRequests lets two waiting requests follow a response, if the backlog is low. The number of
// handlers thus doubles until the peer is the bottleneck, and they do not all start together.
func (s *stream) startRequests() {
	if !s.holdsUpRequests() {
		wait.Wake(s.backlog.start)
		wait.Wake(s.backlog.start)
	}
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

// queueResponse queues the response to a request, and waits for room as long as the peer reads.
// If it gives up, it sets r.dropped.
func (r *request) queueResponse(status status, response []byte) {
	c := r.conn
	h := header{kind: kindResponse, id: r.id, status: status}
	if len(response) > maxSmall {
		c.noteLargeResponse(r.name)
		if r.isMarkedSmall() {
			c.hadFalseMark.Store(true)
		}
	}
	s := c.streamFor(len(response))
	held := heldResponse{body: response}
	confirm := func() ([]byte, bool) {
		r.release() // before the caller can have the response and make its next call
		body, isIntact := held.verified()
		r.dropped = !isIntact
		return body, isIntact
	}
	add := func() bool { return s.queue.addResponse(h, held.body, usualPart, confirm) }
	if len(response) <= requestOverhead && add() {
		s.startRequests()
		return
	}
	// Count the bytes before the first attempt. Else any number of handlers could wait for the
	// lock of the queue, each with its response.
	size := int64(len(response) + r.memory)
	r.releaseBytes()
	isAlone, mayWait := s.enterBacklog(size)
	isNext := isAlone || mayWait && len(s.backlog.turn) == 0
	queued := isNext && add()
	isWanted := true
	if !queued && mayWait {
		held.protect(s)
		defer c.peer.memory.releaseCopy(held.copied)
		queued, isWanted = s.waitToQueue(r, add)
	}
	if !queued && isWanted {
		queued = s.queue.addResponse(h, held.body, largestPart, confirm)
		if !queued {
			s.backlog.lastDropped.Store(int64(len(held.body)))
			r.dropped = true
		}
	}
	s.leaveBacklog(size)
	if queued {
		s.startRequests()
	}
}

// A heldResponse is the result of a handler while it waits. Transport.Serve forbids the handler to
// change it. For a handler that does, the copy or checksum covers the wait, but not the moment before it.
type heldResponse struct {
	body   []byte
	copied int64        // its part of memoryAccount.copied
	seed   maphash.Seed // zero unless body waits uncopied
	sum    uint64
}

// protect copies the body if the peer has room for it. Otherwise it takes a checksum, so that a
// changed body is never sent.
func (h *heldResponse) protect(s *stream) {
	size := int64(len(h.body))
	if s.conn.peer.memory.reserveCopy(size, s.queue.reserved.Load()) {
		h.body, h.copied = bytes.Clone(h.body), size
		return
	}
	h.seed = maphash.MakeSeed()
	h.sum = maphash.Bytes(h.seed, h.body)
}

// verified returns the bytes to send, and whether they are those that the handler has returned. It
// checks a copy, because the original could change after the check.
func (h *heldResponse) verified() (body []byte, isIntact bool) {
	if h.seed == (maphash.Seed{}) {
		return h.body, true
	}
	body = bytes.Clone(h.body)
	return body, maphash.Bytes(h.seed, body) == h.sum
}

// enterBacklog counts a response that may have to wait. One further MaxMemory is for the streams
// with a short backlog, so that a peer that does not read cannot take all the room.
func (s *stream) enterBacklog(size int64) (isAlone, mayWait bool) {
	budget := &s.conn.t.memory
	own := s.backlog.bytes.Add(size)
	all := budget.waiting.Add(size)
	limit := waitingFactor*budget.limit + budget.limit/8 // the eighth is for the overhead of the requests
	free := limit - all
	return own == size, free >= 0 || own <= free+budget.limit
}

func (s *stream) leaveBacklog(size int64) {
	s.backlog.bytes.Add(-size)
	s.conn.t.memory.waiting.Add(-size)
}

// awaitBacklogs returns when no response waits for room, or when ctx or the connection ends.
func (c *conn) awaitBacklogs(ctx context.Context) {
	for c.small.backlog.bytes.Load()+c.large.backlog.bytes.Load() > 0 {
		select {
		case <-time.After(time.Millisecond):
		case <-c.done:
			return
		case <-ctx.Done():
			return
		}
	}
}

// waitToQueue calls add until that succeeds, the caller gives up, or the stream is stalled. It
// delays the stop of the service by at most Config.maxStall.
func (s *stream) waitToQueue(r *request, add func() bool) (queued, isWanted bool) {
	t := s.conn.t
	ctx := r.renewContext()
	cancel := t.services.AfterStop(string(r.name), func() {
		if wait.Slept(ctx, t.config.maxStall) {
			ctx.end(errStopped)
		}
	})
	defer ctx.end(context.Canceled)
	defer cancel()
	select {
	case s.backlog.turn <- struct{}{}:
		defer func() { <-s.backlog.turn }()
	case <-ctx.Done():
		return false, context.Cause(ctx) == errStopped
	}
	budget := &t.memory
	budget.backlogs.Add(1)
	defer budget.backlogs.Add(-1)
	ticker := time.NewTicker(roomCheck)
	defer ticker.Stop()
	for !add() {
		if s.isStalled() {
			return false, true
		}
		var writtenToOthers chan struct{}
		if s.queue.reserved.Load() == 0 {
			writtenToOthers = budget.written
		}
		select {
		case <-s.backlog.written:
		case <-writtenToOthers:
		case <-ticker.C:
		case <-ctx.Done():
			return false, context.Cause(ctx) == errStopped
		}
	}
	return true, true
}

// renewContext replaces the context of a handler that has returned. The new one ends if the caller
// gives up or the connection ends.
func (r *request) renewContext() *requestContext {
	r.conn.requests.mu.Lock()
	defer r.conn.requests.mu.Unlock()
	r.ctx = &requestContext{deadline: r.ctx.deadline}
	return r.ctx
}
