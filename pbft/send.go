package pbft

import "github.com/parley-go/parley/pbft/internal/core"

// largeMessage is the size from which a message is repeated less and less often. On a slow link
// its copies would otherwise queue up faster than they leave, and no vote would get through.
const largeMessage = 4 << 10

// A delivery identifies a message to one member.
type delivery struct {
	to        int
	statement core.Statement
}

func (n *Node) sendMessages(envelopes []core.Envelope) {
	var body []byte
	for i, e := range envelopes {
		if i == 0 || e.Message != envelopes[i-1].Message {
			body = encode(e.Message.Code)
		}
		n.send(delivery{e.To, e.Message.Statement}, n.signer.service, body)
	}
}

func (n *Node) forward(r *request) {
	body := encode(r.code)
	for _, p := range n.peers {
		n.send(delivery{p.member, r.statement()}, n.signer.peerService, body)
	}
}

// send keeps an error only for Status, because every message is repeated.
func (n *Node) send(d delivery, service string, body []byte) {
	attempt := n.attempts[d] + 1
	if attempt == 1 || attempt == 4 || attempt%32 == 16 {
		if err := n.config.Transport.Send(n.signer.names[d.to], service, body); err != nil {
			n.sendError, n.sendErrorTick = err, n.ticks
			return // no copy is queued, so the attempt does not count
		}
	}
	if len(body) >= largeMessage {
		n.attempts[d] = attempt
	}
}
