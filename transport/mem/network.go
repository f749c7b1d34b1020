package mem

import (
	"fmt"
	"sync"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/transport"
)

// A Network connects nodes of one process. NewNetwork returns one. All methods are safe for
// concurrent use.
type Network struct {
	calls sync.Pool // of *call

	// mu guards nodes, and some fields of every Transport. It is locked before any other
	// mutex.
	mu    sync.Mutex
	nodes map[string]*Transport
}

// NewNetwork returns a network without nodes.
func NewNetwork() *Network {
	n := &Network{nodes: map[string]*Transport{}}
	n.calls.New = func() any { return newCall(n) }
	return n
}

// Join adds a node and returns its transport. The caller must close it. The name has 1 to
// transport.MaxName bytes. Join returns an error if the network has a node of that name that
// is not closed.
func (n *Network) Join(name string) (*Transport, error) {
	if err := transport.CheckName("node", name); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.nodes[name] != nil {
		return nil, fmt.Errorf("mem: the network has a node %q already", name)
	}
	t := &Transport{
		network: n,
		name:    name,
		out:     map[string]*link{},
		in:      map[*link]struct{}{},
		inboxes: map[string]*inbox{},
	}
	n.nodes[name] = t
	return t, nil
}

// connect returns the link from one node to another, and makes it if it does not exist.
func (n *Network) connect(from *Transport, to string) (*link, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if from.closed {
		return nil, transport.ErrClosed
	}
	if l := from.out[to]; l != nil { // guarded by both mutexes: one of them is enough to read
		return l, nil
	}
	peer := n.nodes[to]
	if peer == nil {
		return nil, callerror.WithNotSent(transport.ErrUnreachable, true)
	}
	l := &link{
		from: from, to: peer, inbox: peer.inboxFrom(from.name),
		turn: make(chan struct{}, 1), wake: make(chan struct{}, 1),
	}
	peer.in[l] = struct{}{}
	from.mu.Lock()
	from.out[to] = l
	from.mu.Unlock()
	return l, nil
}

// leave removes a node from the network. It returns the pending calls that the node has made
// or received. The caller has to call fail for each. A second leave returns none.
func (n *Network) leave(t *Transport) (ended []*call) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if t.closed {
		return nil
	}
	t.closed = true
	delete(n.nodes, t.name)

	for l := range t.in {
		ended = append(ended, l.end(t)...)
		l.from.mu.Lock()
		delete(l.from.out, t.name)
		l.from.mu.Unlock()
	}
	for _, l := range t.out { // the first loop has already deleted the link from t to itself
		ended = append(ended, l.end(t)...)
		delete(l.to.in, l)
		l.to.handleSenderLeft(l.inbox)
	}
	for _, b := range t.inboxes {
		b.close()
	}
	t.mu.Lock()
	t.out, t.in, t.inboxes = nil, nil, nil
	t.mu.Unlock()
	return ended
}

// inboxFrom returns the inbox for a sender. If an earlier node of that name has left messages
// there, they are handled before those of the new node. Called with Network.mu held.
func (t *Transport) inboxFrom(sender string) *inbox {
	b := t.inboxes[sender]
	if b == nil {
		b = newInbox(t, sender)
		t.inboxes[sender] = b
	}
	b.mu.Lock()
	b.senderLeft = false
	b.mu.Unlock()
	return b
}

// handleSenderLeft removes an inbox whose sender has closed, at once or when it is empty. Called
// with Network.mu held.
func (t *Transport) handleSenderLeft(b *inbox) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.senderLeft = true
	t.removeInboxIfUnused(b)
}

// removeEmptyInbox removes an inbox that has become empty after its sender closed.
func (n *Network) removeEmptyInbox(t *Transport, b *inbox) {
	n.mu.Lock()
	defer n.mu.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	t.removeInboxIfUnused(b)
}

// removeInboxIfUnused removes the inbox if it is empty and its sender has closed. Called with
// Network.mu and b.mu held.
func (t *Transport) removeInboxIfUnused(b *inbox) {
	if b.senderLeft && !b.running && b.closedErr == nil {
		b.closedErr = transport.ErrClosed
		delete(t.inboxes, b.from)
	}
}
