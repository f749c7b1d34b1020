package tcp

import (
	"context"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// This file has the waits for room in Config.MaxMemory. Each ends if no room comes, because two
// full nodes could otherwise deadlock.

// roomCheck is how often a frame that waits looks for room.
const roomCheck = 10 * time.Millisecond

// A progress is a number of finished writes, of one stream or of the whole node.
type progress struct{ stream, node uint64 }

// A stallWatch measures for how long there has been no progress. The zero value is ready to use.
type stallWatch struct {
	mu    sync.Mutex
	last  progress
	since time.Time
}

// unchangedFor returns the time since the first call with the same progress.
func (w *stallWatch) unchangedFor(p progress) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if p != w.last || w.since.IsZero() {
		w.last, w.since = p, time.Now()
	}
	return time.Since(w.since)
}

// A noRoomError is an ErrOverflow because of Config.MaxMemory.
type noRoomError struct{ error }

func (e noRoomError) Unwrap() error { return e.error }

// queueRequest queues the request of a call. If the node has no room, it waits as long as its
// peers read.
func (s *stream) queueRequest(ctx context.Context, h header, service string, request []byte) error {
	t := s.conn.t
	var watch *stallWatch
	for {
		if deadline, ok := ctx.Deadline(); ok {
			h.timeout = uint64(max(1, time.Until(deadline)))
		}
		err := s.queue.add(h, service, request)
		if _, hasNoRoom := err.(noRoomError); !hasNoRoom {
			return err
		}
		if watch == nil { // only now, because it allocates
			watch = new(stallWatch)
		}
		if watch.unchangedFor(progress{node: t.memory.writes.Load()}) >= t.config.maxStall {
			return err
		}
		if err := wait.Sleep(ctx, roomCheck); err != nil {
			return err
		}
	}
}

// waitForRoom reserves memory for a large frame that is beyond the share of its peer. It waits at
// most Config.maxStall, because the frames behind this one wait, too. After it has waited in vain,
// it waits no more until a frame has found room.
func (r *streamReader) waitForRoom(size int) bool {
	c := r.conn
	deadline := time.Now().Add(c.t.config.maxStall)
	for !r.reserveArriving(size) {
		if r.frames.isDiscarding || !time.Now().Before(deadline) {
			return false
		}
		select {
		case <-time.After(roomCheck):
		case <-c.done:
			return false
		}
	}
	return true
}

// reserveArriving lets a frame exceed the share of its peer, because that share may be full of
// frames that wait until the peer has room in turn. Only one large request at a time may do so,
// because a request keeps its memory.
func (r *streamReader) reserveArriving(size int) bool {
	p := r.conn.peer
	if r.frames.frame.kind == kindRequest && p.requests.bytes.Load() > maxSmall {
		return p.memory.reserve(size)
	}
	return p.memory.reserveBeyondShare(size)
}
