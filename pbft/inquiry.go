package pbft

import (
	"context"
	"time"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/internal/service"
)

// peerCallVersion is the version of a peerCall. A call of version 1 to the same service is a fetch.
const peerCallVersion = 2

type peerCallKind uint8

const (
	inquiryCall peerCallKind = 0 // an inquiry; the response is an inquiryReply
	messageCall peerCallKind = 1 // a core.Message; the response is empty
	requestCall peerCallKind = 2 // a forwarded request; the response is empty
)

// A peerCall carries an encoded value from one member to another.
type peerCall struct {
	kind peerCallKind
	body []byte
}

func (p *peerCall) code(c *codec.Codec) {
	codec.Bounded(c, &p.kind, requestCall)
	codec.Bytes(c, &p.body)
}

func encodePeerCall(kind peerCallKind, body []byte) []byte {
	return encodeVersion(peerCallVersion, (&peerCall{kind, body}).code)
}

// An inquiry asks whether a member votes, and which of some requests it lacks. It is never a bulk body.
type inquiry struct {
	decided uint64    // the last batch of the sender
	offers  []request // without operations and signatures
}

func (q *inquiry) code(c *codec.Codec) {
	codec.Int(c, &q.decided)
	for i := range codec.Len(c, &q.offers, maxRequests) {
		q.offers[i].codeOffer(c)
	}
}

type inquiryReply struct {
	votes bool   // the member may vote, does not hang, and is at most one batch behind
	lacks []bool // for each offer
}

func (r *inquiryReply) code(c *codec.Codec) {
	codec.StrictBool(c, &r.votes)
	for i := range codec.Len(c, &r.lacks, maxRequests) {
		codec.StrictBool(c, &r.lacks[i])
	}
}

// An answeredInquiry is a reply on its way to the loop.
type answeredInquiry struct {
	inquiryReply
	from   *peer
	offers []request
}

// callPeer sends an encoded peerCall.
func (n *Node) callPeer(ctx context.Context, p *peer, call []byte, timeout time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return n.config.Transport.Call(service.WithSmallResponse(ctx), p.name, n.signer.peerService, call)
}

func (n *Node) inquireOfAll(offers []request) {
	q := inquiry{n.core.Last().Number, offers}
	call := encodePeerCall(inquiryCall, encode(q.code))
	oldest := n.grace.oldest
	for _, p := range n.peers {
		ctx, cancel := n.calls.add(n.ctx, func() bool { return n.grace.oldest != oldest })
		n.running.Go(func() {
			defer cancel()
			n.inquire(ctx, p, call, offers)
		})
	}
}

func (n *Node) inquire(ctx context.Context, p *peer, call []byte, offers []request) {
	response, err := n.callPeer(ctx, p, call, n.longestFetch())
	if err != nil {
		return // the fetches report a silent peer
	}
	a := &answeredInquiry{from: p, offers: offers}
	if decode(response, a.code) != nil || len(a.lacks) != len(offers) {
		n.reject(p, errMalformed)
		return
	}
	select {
	case n.answered <- a:
	case <-n.ctx.Done():
	}
}

func (n *Node) answerInquiry(body []byte) ([]byte, error) {
	var q inquiry
	if err := decode(body, q.code); err != nil {
		return nil, err
	}
	decided, _, _ := n.archive.summary()
	hangs := n.watch.problem(n.config.Timeout/3) != ""
	r := inquiryReply{votes: n.mayVote.Load() && !hangs && decided+1 >= q.decided}
	for i := range q.offers {
		r.lacks = append(r.lacks, n.pool.lacks(&q.offers[i]))
	}
	return encode(r.code), nil
}

func (n *Node) receiveAnswer(a *answeredInquiry) {
	a.from.votesUntil = 0
	if a.votes {
		a.from.votesUntil = n.ticks + ticksPerTimeout
	}
	for i, lacks := range a.lacks {
		if lacks {
			n.forwardOffered(a.from, &a.offers[i])
		}
	}
}
