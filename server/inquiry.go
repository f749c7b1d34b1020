package server

import (
	"maps"
	"slices"
	"time"

	"github.com/parley-go/parley/internal/raftguard"
)

// A node is asked again after a quarter of the age of the inquiry, within these limits.
const (
	shortestAskInterval = time.Second
	longestAskInterval  = restartTime / 3
)

// firstAnswerTime is how long a probe waits for the first answers about a group. An unannounced peer has
// the same time to show that it is a server.
const firstAnswerTime = 250 * time.Millisecond

// An inquiry collects what the other nodes answer about a group that has no data on this node.
type inquiry struct {
	began   time.Time
	asked   time.Time // the start of the first round
	newDisk bool      // see situation
	peers   peers     // as of the latest round; nil before the first
	answers map[string]answer
	checks  map[string]serverCheck // of the unannounced peers
}

// A serverCheck says whether an unannounced peer has ever answered as a server, and when it was last asked.
type serverCheck struct {
	isServer bool
	time     time.Time
}

type answer struct {
	kind    raftguard.Data
	time    time.Time
	wasDown bool // see peerFacts
	hasData bool // the log is known to have entries or a backup, even if it is closed now
}

func newInquiry(newDisk bool) *inquiry {
	return &inquiry{began: time.Now(), newDisk: newDisk, answers: map[string]answer{}, checks: map[string]serverCheck{}}
}

// setPeers is called at the start of each round.
func (q *inquiry) setPeers(p peers) {
	if q.peers == nil {
		q.asked = time.Now()
	}
	q.peers = p
	maps.DeleteFunc(q.checks, func(node string, _ serverCheck) bool { return !p[node].unannounced })
	for node, a := range q.answers {
		a.wasDown = a.wasDown || !p[node].running
		q.answers[node] = a
	}
}

func (q *inquiry) isDue(node string) bool {
	last, answered := q.answers[node]
	if !answered {
		check, checked := q.checks[node]
		return !checked || check.isServer || time.Since(check.time) >= longestAskInterval
	}
	interval := min(max(time.Since(q.began)/4, shortestAskInterval), longestAskInterval)
	return time.Since(last.time) >= interval || last.wasDown && q.peers[node].running
}

func (q *inquiry) record(node string, kind raftguard.Data) {
	if kind == raftguard.Unknown {
		return
	}
	hasData := kind == raftguard.Committed || kind == raftguard.OnlyBackup || kind == raftguard.ClosedLog && q.answers[node].hasData
	q.answers[node] = answer{kind: kind, time: time.Now(), hasData: hasData}
}

// situation returns the input of the rule. It includes nodes that have answered and are no longer peers.
func (q *inquiry) situation(hasBackup bool) situation {
	s := situation{hasBackup: hasBackup, newDisk: q.newDisk, knowsPeers: q.peers != nil}
	names := slices.Collect(maps.Keys(q.answers))
	for name, p := range q.peers {
		check, checked := q.checks[name]
		if !p.unannounced || check.isServer || !checked && time.Since(q.asked) < firstAnswerTime {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		p, a := q.peers[name], q.answers[name]
		s.peers = append(s.peers, peerFacts{
			name: name, running: p.running, member: p.member,
			answer: a.kind, recent: time.Since(a.time) < restartTime, wasDown: a.wasDown,
		})
	}
	return s
}

// lacksAnswers reports whether the rule waits for a node that has never answered.
func (q *inquiry) lacksAnswers() bool {
	s := q.situation(false)
	return !s.knowsPeers || slices.ContainsFunc(s.peers, func(p peerFacts) bool {
		return p.answer == raftguard.Unknown && s.causeToWaitFor(p) != noWait
	})
}

// isNewAfterFirstAnswers is like isNew, but says no until the other nodes have had time to answer. A probe
// waits until the result is decided.
func (q *inquiry) isNewAfterFirstAnswers() (isNew, decided bool) {
	switch {
	case q.peers == nil: // this lasts as long as the group "state" has no leader
		return false, time.Since(q.began) >= firstAnswerTime
	case time.Since(q.asked) < firstAnswerTime && q.lacksAnswers():
		return false, false
	}
	return q.isNew(), true
}

// isNew returns raft.Status.NewGroup. A node that has lost no disk stays ready while answers are missing.
func (q *inquiry) isNew() bool {
	for _, a := range q.answers {
		if a.hasData || q.newDisk && a.kind == raftguard.ClosedLog {
			return false
		}
	}
	return !q.newDisk || !q.lacksAnswers()
}

// mayLackData reports whether this node may have lost data of the group with its disk.
func (q *inquiry) mayLackData() bool { return q.newDisk && !q.isNew() }
