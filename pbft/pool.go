package pbft

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/pbft/internal/core"
)

// maxWaitingBytes limits the waiting requests of one key.
const maxWaitingBytes = 8 << 20

var errPoolFull = errors.New("pbft: 64 requests or 8 MiB of this key are waiting")

// A waitingRequest has a valid signature and is not yet applied.
type waitingRequest struct {
	*request
	arrival  uint64
	excessOf *peer // the peer that has forwarded it beyond the limits
	done     chan struct{}
	answer   *session // set before done is closed; nil if the request is superseded

	localCalls atomic.Int32 // the open calls of clients on the transport of this node

	encodeOnce sync.Once
	encoded    []byte // the signed reply
}

// A pool has the waiting requests of a node, and the sessions that say which requests are new.
// It is the core.Host of the node, and is safe for concurrent use.
type pool struct {
	*signer

	mu sync.Mutex
	// Only the loop changes sessions. Those of batches after finished have no results yet.
	sessions sessionTable
	finished uint64
	queue    []*waitingRequest // in the order of arrival
	arrivals uint64
	timed    uint64 // the timer of the core runs for the requests up to this arrival
}

func (p *pool) find(r *request) *waitingRequest {
	for _, w := range p.queue {
		if w.id == r.id {
			return w
		}
	}
	return nil
}

// waiting is like find, but takes the lock.
func (p *pool) waiting(r *request) *waitingRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.find(r)
}

// lacks reports whether an offered request is new to the node.
func (p *pool) lacks(r *request) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	state, _ := p.sessions.lookup(r)
	return state == fresh && p.find(r) == nil
}

// isAuthorized checks the signature, unless it was checked when the request began to wait.
func (p *pool) isAuthorized(r *request) bool {
	w := p.waiting(r)
	return w != nil && w.signature == r.signature || p.authorizes(r)
}

// add returns the entry on which to wait for the answer. forwarder is nil for a client's call.
//
// Each peer may forward one batch of requests beyond the limits. Otherwise a client could keep a
// request out of the pool of an honest primary, and have the others replace it.
func (p *pool) add(r *request, forwarder *peer) (*waitingRequest, error) {
	if !p.isAuthorized(r) {
		return nil, errUnauthorized
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if w := p.find(r); w != nil {
		return w, nil
	}
	p.arrivals++
	w := &waitingRequest{request: r, arrival: p.arrivals, done: make(chan struct{})}
	if p.tryAnswer(w) {
		return w, nil
	}
	count, size := 1, r.size()
	for _, other := range p.queue {
		if other.key == r.key {
			count, size = count+1, size+other.size()
		}
	}
	if count > maxSessions || size > maxWaitingBytes {
		if forwarder == nil || !p.excessFits(w, forwarder) {
			return nil, errPoolFull
		}
		w.excessOf = forwarder
	}
	p.queue = append(p.queue, w)
	return w, nil
}

func (p *pool) excessFits(w *waitingRequest, forwarder *peer) bool {
	excess := []*waitingRequest{w}
	for _, other := range p.queue {
		if other.excessOf == forwarder {
			excess = append(excess, other)
		}
	}
	return fitting(excess) == len(excess)
}

func (p *pool) tryAnswer(w *waitingRequest) bool {
	state, s := p.sessions.lookup(w.request)
	if state == fresh || state == applied && s.reply.number > p.finished {
		return false
	}
	if state == expired {
		s = expiredSession(w.id, p.finished)
	}
	w.answer = s
	close(w.done)
	return true
}

// begin returns the requests of a decided batch that have to be applied, with their sessions.
func (p *pool) begin(b batch, number uint64) (requests batch, sessions []*session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range b {
		if state, _ := p.sessions.lookup(&r); state == fresh {
			requests, sessions = append(requests, r), append(sessions, p.sessions.begin(&r, number))
		}
	}
	return requests, sessions
}

// finish sets the sessions as they are after a batch, and answers all that need not wait.
func (p *pool) finish(number uint64, sessions sessionTable) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.finished, p.sessions = number, sessions
	p.queue = slices.DeleteFunc(p.queue, p.tryAnswer)
}

func (p *pool) count() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.queue)
}

// sizes returns the bytes of all waiting requests, and those of the bulk ones.
func (p *pool) sizes() (all, bulk int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, w := range p.queue {
		all += w.size()
		if w.size() > bulkSize {
			bulk += w.size()
		}
	}
	return all, bulk
}

// firstBatch returns the oldest requests, as many as fit into a batch.
func (p *pool) firstBatch() []*waitingRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.queue[:fitting(p.queue)])
}

// fitting returns how many of the first requests fit into a batch.
func fitting(requests []*waitingRequest) int {
	size := 0
	for i, w := range requests {
		size += w.size()
		if size > core.MaxBatch || i == maxRequests {
			return i
		}
	}
	return len(requests)
}

// Oldest implements core.Host. It returns the arrival of the last of the timed requests.
func (p *pool) Oldest() uint64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return 0
	}
	if p.queue[0].arrival > p.timed {
		p.timed = p.queue[fitting(p.queue)-1].arrival
	}
	return p.timed
}

// NextBatch implements core.Host.
func (p *pool) NextBatch() []byte {
	var b batch
	for _, w := range p.firstBatch() {
		b = append(b, *w.request)
	}
	return encode(b.code)
}

// Valid implements core.Host.
func (p *pool) Valid(data []byte) bool {
	b, err := decodeBatch(data)
	return err == nil && !slices.ContainsFunc(b, func(r request) bool { return !p.isAuthorized(&r) })
}
