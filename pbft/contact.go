package pbft

import (
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/parley-go/parley/pbft/internal/core"
)

const (
	// silentTimeouts is how long all calls to a peer must fail before Status names the peer.
	silentTimeouts = 5
	// noticeTimeouts is how long Status reports an event, such as a rejected message.
	noticeTimeouts = 30
)

// A contact records whether a peer answers the node's calls for decisions. It is safe for
// concurrent use.
type contact struct {
	mu          sync.Mutex
	err         error     // of the last call
	first, last time.Time // when the calls that have failed in a row began and ended
	answered    time.Time
}

func (c *contact) record(start time.Time, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.first = start
	}
	c.err, c.last = err, time.Now()
	if err == nil {
		c.answered = c.last
	}
}

func (c *contact) lastAnswer() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.answered
}

// failure returns the last error, if all calls have failed for at least this long.
func (c *contact) failure(period time.Duration) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.Sub(c.first) < period {
		return nil
	}
	return c.err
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
	// Silent is the last error, if all calls to the member have failed for 5 time-outs.
	Silent string
	// Rejected is the reason, if the node has rejected a message of the member in the last 30 time-outs.
	Rejected string
}

// Peers describes the other members, in the order of their names.
func (n *Node) Peers() []PeerStatus {
	peers := make([]PeerStatus, len(n.peers))
	for i, p := range n.peers {
		peers[i] = PeerStatus{
			Name:        p.name,
			LastContact: p.contact.lastAnswer(),
			Silent:      textOf(p.contact.failure(silentTimeouts * n.config.Timeout)),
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
