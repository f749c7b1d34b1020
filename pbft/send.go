package pbft

import (
	"time"

	"github.com/parley-go/parley/pbft/internal/core"
)

// largeMessage is the size from which a message is repeated less and less often. On a slow link
// its copies would otherwise queue up faster than they leave, and no vote would get through.
const largeMessage = 4 << 10

// The limits of the calls that carry bulk messages to one peer.
const (
	maxBulkCallBytes = 8 << 20
	bulkCallTimeout  = 5 * time.Minute // only frees the memory of a lost call
)

// A delivery identifies a message to one member.
type delivery struct {
	to        int
	statement core.Statement
}

// attempts describes how a large message was sent.
type attempts struct {
	count     int
	notBefore time.Time // of the next copy
}

// A failedDelivery tells the loop that a call has not delivered its message.
type failedDelivery struct {
	delivery
	err error
}

// An outgoing is an encoded message or request, which its receivers share.
type outgoing struct {
	kind      peerCallKind
	statement core.Statement
	body      []byte
	call      []byte // the body in a peerCall; nil until it is needed
}

func outgoingRequest(r *request) *outgoing {
	return &outgoing{kind: requestCall, statement: r.statement(), body: encode(r.code)}
}

func (n *Node) sendMessages(envelopes []core.Envelope) {
	var o outgoing
	for i, e := range envelopes {
		if i == 0 || e.Message != envelopes[i-1].Message {
			o = outgoing{kind: messageCall, statement: e.Message.Statement, body: encode(e.Message.Code)}
		}
		n.send(n.peerAt(e.To), &o)
	}
}

func (n *Node) send(p *peer, o *outgoing) {
	d := delivery{p.member, o.statement}
	a := n.attempts[d]
	a.count++
	if a.count == 1 || a.count == 4 || a.count%32 == 16 {
		if time.Now().Before(a.notBefore) {
			return
		}
		if err := n.transmit(p, o); err != nil {
			n.setSendError(err)
			return // no copy is queued, so the attempt does not count
		}
		a.notBefore = time.Now().Add(repeatDelay(len(o.body), n.config.bulkUnit()))
	}
	if len(o.body) >= largeMessage {
		n.attempts[d] = a
	}
}

// transmit prefers a call for a bulk body. To keep the order of one-way messages, transport/tcp would
// otherwise put all later votes behind the bulk bodies of every service.
func (n *Node) transmit(p *peer, o *outgoing) error {
	service := n.signer.service
	if o.kind == requestCall {
		service = n.signer.peerService
	}
	if len(o.body) <= bulkSize || p.sending.Load() >= maxBulkCallBytes {
		return n.config.Transport.Send(p.name, service, o.body)
	}
	if err := n.config.Transport.Send(p.name, service, []byte(permitMessage)); err != nil {
		return err
	}
	n.startBulkCall(p, o)
	return nil
}

func (n *Node) startBulkCall(p *peer, o *outgoing) {
	if o.call == nil {
		o.call = encodePeerCall(o.kind, o.body)
	}
	call := o.call
	d := delivery{p.member, o.statement}
	p.sending.Add(int64(len(call)))
	ctx, cancel := n.calls.add(n.ctx, func() bool { return !n.mayNeed(p, d.statement) })
	n.running.Go(func() {
		defer cancel()
		_, err := n.callPeer(ctx, p, call, max(bulkCallTimeout, n.longestFetch()))
		p.sending.Add(-int64(len(call)))
		if err == nil || ctx.Err() != nil {
			return
		}
		select {
		case n.undelivered <- failedDelivery{d, err}:
		case <-n.ctx.Done():
		}
	})
}

// mayNeed returns false once a request is decided, or the peer has decided the batch of a message.
func (n *Node) mayNeed(p *peer, s core.Statement) bool {
	if s.Kind == core.Request {
		return n.pool.waiting(&request{id: s.Digest}) != nil
	}
	return p.nextBatch.Load() <= s.Number
}

// forgetAttempts lets the next repetition send the message.
func (n *Node) forgetAttempts(f failedDelivery) {
	if _, undecided := n.attempts[f.delivery]; undecided {
		delete(n.attempts, f.delivery)
		n.setSendError(f.err)
	}
}

// setSendError keeps an error only for Status, because every message is repeated.
func (n *Node) setSendError(err error) { n.sendError, n.sendErrorTick = err, n.ticks }
