package pbft

// relayTimeouts is how long a node relays new requests after one has waited too long.
const relayTimeouts = 30

// A backup forwards its waiting requests to all members after half a time-out. Then it assumes for
// a while that clients cannot reach the primary, and relays each small request to it at once. Large
// ones are left to the timer, because their copies would add to the delay on a slow link.
type relay struct {
	until   int    // tick
	arrival uint64 // of the last request that the node has considered
}

func (n *Node) forwardWaiting() {
	for _, w := range n.pool.firstBatch() {
		n.forward(w.request)
		n.relay.arrival = w.arrival
	}
	n.relay.until = n.ticks + relayTimeouts*ticksPerTimeout
}

// forward leaves a large request to the inquiries, which ask first whether a peer lacks it.
func (n *Node) forward(r *request) {
	if r.size() >= largeMessage {
		return
	}
	o := outgoingRequest(r)
	for _, p := range n.peers {
		n.send(p, o)
	}
}

// requestsToOffer leaves out the bulk requests that a local client is still sending over the same links.
func (n *Node) requestsToOffer() (offers []request) {
	for _, w := range n.pool.firstBatch() {
		uploading := w.size() > bulkSize && w.localCalls.Load() > 0
		if w.size() >= largeMessage && !uploading {
			offers = append(offers, w.offer())
		}
	}
	return offers
}

func (n *Node) forwardOffered(to *peer, offer *request) {
	if w := n.pool.waiting(offer); w != nil {
		n.send(to, outgoingRequest(w.request))
	}
}

func (n *Node) relayNewRequests() {
	primary := n.core.Primary()
	if n.ticks >= n.relay.until || primary == n.self {
		return
	}
	for _, w := range n.pool.firstBatch() {
		if w.arrival > n.relay.arrival && w.size() < largeMessage {
			n.send(n.peerAt(primary), outgoingRequest(w.request))
		}
		n.relay.arrival = max(n.relay.arrival, w.arrival)
	}
}
