package pbft

import (
	"cmp"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/parley-go/parley/pbft/internal/core"
)

const (
	// silentTimeouts is how long a peer may answer no call before Status names the peer.
	silentTimeouts = 5
	// noticeTimeouts is how long Status reports an event, such as a rejected message.
	noticeTimeouts = 30
)

// A contact records whether a peer answers the node's calls for decisions. It is safe for
// concurrent use.
type contact struct {
	mu       sync.Mutex
	calling  bool
	err      error     // of the last call that has ended
	since    time.Time // when the first call after the last answer began
	ended    time.Time // of the last call
	answered time.Time
}

func (c *contact) beginCall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calling = true
	if c.err == nil {
		c.since = time.Now()
	}
}

func (c *contact) endCall(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calling, c.err, c.ended = false, err, time.Now()
	if err == nil {
		c.answered = c.ended
	}
}

func (c *contact) lastCall() (answered time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered, c.err
}

// silence returns an error if the peer has answered no call for this long. A running call counts,
// because its time-out can be much longer.
func (c *contact) silence(period time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.calling && time.Since(c.since) >= period:
		return cmp.Or(c.err, errNoAnswer)
	case c.ended.Sub(c.since) >= period:
		return c.err
	}
	return nil
}

// A notice is the last error of some kind. It is safe for concurrent use.
type notice struct {
	mu   sync.Mutex
	err  error
	time time.Time
}

func (n *notice) set(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.err, n.time = err, time.Now()
}

// within returns the error, unless it is older than period.
func (n *notice) within(period time.Duration) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if time.Since(n.time) > period {
		return nil
	}
	return n.err
}

// reject counts data that a peer should not have sent, and keeps the reason for Status.
func (n *Node) reject(from *peer, reason error) {
	n.count(&n.stats.Rejected, 1)
	from.rejection.set(reason)
}

// A PeerStatus says what a node knows about another member. The texts are for people, and may change.
type PeerStatus struct {
	Name string
	// LastContact is when the member last answered, or zero if it has not since Start. A node
	// asks one member in each Config.Timeout.
	LastContact time.Time
	// Silent is the last error, if the member has answered no call for 5 time-outs.
	Silent string
	// Rejected is the reason, if the node has rejected a message of the member in the last 30 time-outs.
	Rejected string
}

// Peers describes the other members, in the order of their names.
func (n *Node) Peers() []PeerStatus {
	peers := make([]PeerStatus, len(n.peers))
	for i, p := range n.peers {
		answered, _ := p.contact.lastCall()
		peers[i] = PeerStatus{
			Name:        p.name,
			LastContact: answered,
			Silent:      textOf(p.contact.silence(silentTimeouts * n.config.Timeout)),
			Rejected:    textOf(p.rejection.within(noticeTimeouts * n.config.Timeout)),
		}
	}
	return peers
}

func textOf(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// describePeers returns a problem if too few members answer, and a warning for each that is not well.
func (n *Node) describePeers() (problem, warning string) {
	var silent, warnings []string
	for _, p := range n.Peers() {
		if p.Silent != "" {
			silent = append(silent, p.Name)
			warnings = append(warnings, fmt.Sprintf("%q does not answer (%s)", p.Name, p.Silent))
		}
		if p.Rejected != "" {
			warnings = append(warnings, fmt.Sprintf("%q has another Group or release, or lies (%s)", p.Name, p.Rejected))
		}
	}
	members := len(n.signer.names)
	if members-len(silent) < core.Quorum(members) {
		problem = fmt.Sprintf("%q do not answer, so the node reaches no quorum of %d: check their processes and the network", silent, core.Quorum(members))
	}
	return problem, joinProblems(warnings...)
}

// joinProblems leaves out the empty ones.
func joinProblems(problems ...string) string {
	var texts []string
	for _, text := range problems {
		if text != "" {
			texts = append(texts, text)
		}
	}
	return strings.Join(texts, "; ")
}
