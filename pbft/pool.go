package pbft

import (
	"errors"
	"slices"
	"sync"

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
}

func (p *pool) find(r *request) *waitingRequest {
	for _, w := range p.queue {
		if w.id == r.id {
			return w
		}
	}
	return nil
}

// isAuthorized checks the signature, unless it was checked when the request began to wait.
func (p *pool) isAuthorized(r *request) bool {
	p.mu.Lock()
	w := p.find(r)
	p.mu.Unlock()
	return w != nil && w.signature == r.signature || p.authorizes(r)
}

// add returns the entry on which to wait for the answer. forwarder is nil for a client's call.
//
// Each peer may forward one request beyond the limits. Otherwise a client could keep a request out
// of the pool of an honest primary, and have the others replace it.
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
		if forwarder == nil || slices.ContainsFunc(p.queue, func(other *waitingRequest) bool { return other.excessOf == forwarder }) {
			return nil, errPoolFull
		}
		w.excessOf = forwarder
	}
	p.queue = append(p.queue, w)
	return w, nil
}

func (p *pool) tryAnswer(w *waitingRequest) bool {
	state, s := p.sessions.lookup(w.request)
	if state == fresh || state == applied && s.reply.number > p.finished {
		return false
	}
	if state == expired {
		s = &session{reply: reply{expired: true, number: p.finished}}
		s.root = requestTree(w.request, &s.reply).root()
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

// head returns the oldest request, or nil, and the number of requests.
func (p *pool) head() (*waitingRequest, int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.queue) == 0 {
		return nil, 0
	}
	return p.queue[0], len(p.queue)
}

// Oldest implements core.Host.
func (p *pool) Oldest() uint64 {
	if w, _ := p.head(); w != nil {
		return w.arrival
	}
	return 0
}

// NextBatch implements core.Host.
func (p *pool) NextBatch() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	var b batch
	size := 0
	for _, w := range p.queue {
		if size += w.size(); size > core.MaxBatch || len(b) == maxRequests {
			break
		}
		b = append(b, *w.request)
	}
	return encode(b.code)
}

// Valid implements core.Host.
func (p *pool) Valid(data []byte) bool {
	b, err := decodeBatch(data)
	return err == nil && !slices.ContainsFunc(b, func(r request) bool { return !p.isAuthorized(&r) })
}
