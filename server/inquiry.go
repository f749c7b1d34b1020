package server

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// A node is asked again after a quarter of the age of the inquiry, within these limits.
const (
	shortestAskInterval = time.Second
	longestAskInterval  = restartTime / 3
)

// firstAnswerTime is how long a probe waits for the first answers about a group.
const firstAnswerTime = 250 * time.Millisecond

// peers are the other nodes that may have data of an added group.
type peers struct {
	known   bool     // otherwise the lists are empty
	running []string // the servers that gossip shows
	members []string // of the group "state"
}

// An inquiry has what the other nodes have answered about a group that has no data on this node. An answer
// still counts when its node has failed, because that may only be restarting.
type inquiry struct {
	began     time.Time
	asked     time.Time // the start of the first round
	mayBeLost bool      // the group was started on a new disk, so members that are down must answer too
	peers     peers     // as of the latest round
	answers   map[string]answer
}

type answer struct {
	kind dataKind
	time time.Time
}

func newInquiry(mayBeLost bool) *inquiry {
	return &inquiry{began: time.Now(), mayBeLost: mayBeLost, answers: map[string]answer{}}
}

// setPeers is called at the start of each round.
func (q *inquiry) setPeers(p peers) {
	if !q.peers.known {
		q.asked = time.Now()
	}
	q.peers = p
}

func (q *inquiry) isDue(node string) bool {
	last, answered := q.answers[node]
	interval := min(max(time.Since(q.began)/4, shortestAskInterval), longestAskInterval)
	return !answered || time.Since(last.time) >= interval
}

func (q *inquiry) record(node string, kind dataKind) {
	if kind == unknownData {
		return
	}
	if earlier := q.answers[node].kind; kind == closedLog && earlier == groupData {
		kind = earlier // the log still has that data
	}
	q.answers[node] = answer{kind, time.Now()}
}

// nodesWith returns the nodes whose last answer is of one of the kinds.
func (q *inquiry) nodesWith(kinds ...dataKind) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(q.answers)), func(node string) bool {
		return !slices.Contains(kinds, q.answers[node].kind)
	})
}

// unanswered returns the nodes that must answer, and have not.
func (q *inquiry) unanswered() []string {
	required := union(q.peers.running)
	if q.mayBeLost {
		required = union(q.peers.running, q.peers.members)
	}
	return slices.DeleteFunc(required, func(node string) bool { return q.answers[node].kind != unknownData })
}

// isNewAfterFirstAnswers is like isNew, but says no until the other nodes have had time to answer. A probe
// waits until the result is decided.
func (q *inquiry) isNewAfterFirstAnswers() (isNew, decided bool) {
	switch {
	case !q.peers.known: // this lasts as long as the group "state" has no leader
		return false, time.Since(q.began) >= firstAnswerTime
	case len(q.unanswered()) > 0 && time.Since(q.asked) < firstAnswerTime:
		return false, false
	}
	return q.isNew(), true
}

// isNew returns raft.Status.NewGroup. A node that has lost no disk stays ready while answers are missing.
func (q *inquiry) isNew() bool {
	if q.mayBeLost {
		return q.obstacle() == ""
	}
	return len(q.nodesWith(groupData, backupData)) == 0
}

// mayLackData reports whether this node may have lost data of the group with its disk.
func (q *inquiry) mayLackData() bool { return q.mayBeLost && !q.isNew() }

// obstacle returns why an empty node must not help to start the group, or "".
func (q *inquiry) obstacle() string {
	withData, closed, unanswered := q.nodesWith(groupData, backupData), q.nodesWith(closedLog), q.unanswered()
	switch {
	case !q.peers.known:
		return emptyIsSearching + `, for which it needs the members of the group "state"`
	case len(withData) > 0:
		return describeNodesWithData(withData)
	case len(closed) > 0:
		return fmt.Sprintf("the nodes %q have a log of this group but do not run it, so this empty node starts no new one; "+
			"start the group there, or remove its directory there if its data is not needed", closed)
	case len(unanswered) > 0:
		return fmt.Sprintf("the nodes %q have not told this empty node yet whether they have data of this group; "+
			`if they are down, start them, or remove them from the group "state"`, unanswered)
	}
	return ""
}

// restoreObstacle is like obstacle, for a node that has only a backup. The old nodes of a restore are stopped,
// so an answer counts only for restartTime.
func (q *inquiry) restoreObstacle() string {
	if !q.peers.known {
		return restoreIsSearching
	}
	isGone := func(node string) bool {
		return time.Since(q.answers[node].time) >= restartTime && !slices.Contains(q.peers.running, node)
	}
	newer := slices.DeleteFunc(q.nodesWith(groupData), isGone)
	closed := slices.DeleteFunc(q.nodesWith(closedLog), isGone)
	return describeRestoreObstacle(newer, union(closed, q.unanswered()))
}
