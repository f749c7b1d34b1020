package pbft

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/transport"
)

// The messages of one peer that wait for the loop cost at most maxInboxBytes. Each costs at least
// minMessageCost, which limits their number.
const (
	maxInboxBytes  = 16 << 20
	minMessageCost = maxInboxBytes / 64
)

// maxPeerCalls limits the responses that a node builds for one peer at a time.
const maxPeerCalls = 4

// A peer is another member.
type peer struct {
	name   string
	member int
	queued atomic.Int64  // cost of its messages in the inbox
	calls  atomic.Int32  // its fetches that this node handles at present
	fetch  chan struct{} // tells its goroutine to ask for decisions
}

type inboxMessage struct {
	*core.Message
	from *peer
	cost int64
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (n *Node) peerNamed(name string) *peer {
	for _, p := range n.peers {
		if p.name == name {
			return p
		}
	}
	return nil
}

func (n *Node) receiveMessage(from string, body []byte) {
	m := inboxMessage{new(core.Message), n.peerNamed(from), int64(max(len(body), minMessageCost))}
	if m.from == nil || decode(bytes.Clone(body), m.Code) != nil || m.From != m.from.member {
		n.count(&n.stats.Rejected, 1)
		return
	}
	if m.from.queued.Add(m.cost) > maxInboxBytes {
		m.from.queued.Add(-m.cost)
		n.count(&n.stats.Dropped, 1)
		return
	}
	n.inbox <- m // it has room for the limits of all peers
}

func (n *Node) receiveForwarded(from string, body []byte) {
	if p := n.peerNamed(from); p != nil {
		_, _ = n.addRequest(body, p) // failures are counted, and the peer repeats the request
	}
}

func (n *Node) addRequest(body []byte, forwarder *peer) (w *waitingRequest, err error) {
	r := new(request)
	if err = decode(bytes.Clone(body), r.code); err == nil {
		w, err = n.pool.add(r, forwarder)
	}
	switch {
	case errors.Is(err, errPoolFull):
		n.count(&n.stats.Dropped, 1)
	case err != nil:
		n.count(&n.stats.Rejected, 1)
	default:
		signal(n.arrived)
	}
	return w, err
}

func (n *Node) serveClient(ctx context.Context, _ string, body []byte) ([]byte, error) {
	w, err := n.addRequest(body, nil)
	if err != nil {
		return nil, err
	}
	select {
	case <-w.done:
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-n.ctx.Done():
		return nil, context.Cause(n.ctx)
	}
	if w.answer == nil {
		return nil, errors.New("pbft: the session has a later request")
	}
	signature := n.lastSigned.sign(n.signer, resultsStatement(w.answer.reply.number, w.answer.root))
	return encode((&signedReply{w.answer.reply, signature}).code), nil
}

func (n *Node) servePeer(_ context.Context, from string, body []byte) ([]byte, error) {
	p := n.peerNamed(from)
	if p == nil {
		return nil, fmt.Errorf("pbft: %q is no member", from)
	}
	var f fetch
	if err := decode(body, f.code); err != nil {
		return nil, err
	}
	defer p.calls.Add(-1)
	if p.calls.Add(1) > maxPeerCalls {
		n.count(&n.stats.Dropped, 1)
		return nil, transport.ErrOverflow
	}
	switch f.kind {
	case fetchDecisions:
		return encode(n.archive.historyFrom(f.number).code), nil
	case fetchVote:
		return n.archive.encodedVote(f.number)
	default:
		return n.served.piece(n.config.Storage, p.member, f)
	}
}

// A signatureCache lets all replies of a batch share one signature.
type signatureCache struct {
	mu        sync.Mutex
	statement core.Statement
	signature core.Signature
}

func (c *signatureCache) sign(s *signer, statement core.Statement) core.Signature {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.statement != statement {
		c.statement, c.signature = statement, s.Sign(statement)
	}
	return c.signature
}
