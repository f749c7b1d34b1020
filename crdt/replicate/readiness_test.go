package replicate

import (
	"maps"
	"slices"
	"testing"
)

// A situation is a node with the possible peers b and c after a sequence of events.
type situation struct {
	readiness
	node   nodeState
	old    oldRules
	before *situation
	event  string
}

func (s *situation) String() string {
	if s.before == nil {
		return s.event
	}
	return s.before.String() + "; " + s.event
}

type event struct {
	name   string
	peer   string // must be listed, unless it is empty
	happen func(*situation)
}

type peerList struct {
	name        string
	peers       []string
	listsItself bool
}

func peerLists() []peerList {
	return []peerList{{"nobody", nil, false}, {"itself", nil, true}, {"b", []string{"b"}, true}, {"b and c", []string{"b", "c"}, true}}
}

func starts() (all []*situation) {
	for _, list := range peerLists() {
		for _, disk := range []string{"empty", "with data"} {
			s := &situation{event: "starts " + disk + " and lists " + list.name}
			s.started(list.peers, list.listsItself, disk != "empty")
			s.node = nodeState{hasData: disk != "empty", hasSettledList: !s.isAlone}
			s.old.alone, s.old.hasLoadedData = list.listsItself, s.node.hasData
			s.old.setPeers(list.peers)
			all = append(all, s)
		}
	}
	return all
}

func (s *situation) tick() {
	s.timePassed(s.node)
	s.old.update(s.node)
}

func (s *situation) lists(peer string) bool {
	_, isListed := s.peers[peer]
	return isListed
}

func (s *situation) setPeers(list peerList) {
	s.tick()
	if s.hasPlaceholder() || slices.ContainsFunc(list.peers, func(peer string) bool { return !s.lists(peer) }) {
		s.node.hasSettledList = false
	}
	s.peersSet(list.peers)
	s.old.setPeers(list.peers)
	s.old.isFirst = s.old.isFirst || s.old.alone
	s.tick()
}

func events() []event {
	all := []event{
		{"the timer ticks", "", (*situation).tick},
		{"the list settles", "", func(s *situation) { s.node.hasSettledList = true }},
		{"gets a delta", "", func(s *situation) { s.node.hasData = true }},
		{"updates", "", func(s *situation) { s.node.hasData, s.node.hasUpdated = true, true }},
	}
	for _, list := range peerLists() {
		all = append(all, event{"lists " + list.name, "", func(s *situation) { s.setPeers(list) }})
	}
	return slices.Concat(all, eventsOf("b"), eventsOf("c"))
}

func eventsOf(peer string) []event {
	becomes := func(c contact) func(*situation) {
		return func(s *situation) {
			s.contactChanged(peer, c)
			s.old.note(peer, c)
		}
	}
	showsData := func(isAhead bool) func(*situation) {
		return func(s *situation) {
			becomes(copying)(s)
			s.peerShowedData(isAhead)
			s.old.isFirst, s.old.needsNoPeer = false, s.old.needsNoPeer && !isAhead
		}
	}
	isCopied := func(isReadyWithData bool) func(*situation) {
		return func(s *situation) {
			s.node.hasData = s.node.hasData || isReadyWithData
			s.caughtUp(peer, isReadyWithData)
			s.old.note(peer, copied)
			s.old.hasCaughtUp, s.old.isFinal = true, s.old.isFinal || isReadyWithData
			s.tick()
		}
	}
	return []event{
		{peer + " is silent", peer, becomes(silent)},
		{peer + " fails", peer, becomes(absent)},
		{peer + " shows no data", peer, becomes(copying)},
		{peer + " shows known data", peer, showsData(false)},
		{peer + " shows new data", peer, showsData(true)},
		{peer + " is copied", peer, isCopied(false)},
		{peer + " is copied and ready", peer, isCopied(true)},
	}
}

// A situationKey is equal for situations that have the same future.
type situationKey struct {
	stage  stage
	listed int
	b, c   contact
	flags  [7]bool
	node   nodeState
	old    oldRules
}

func (s *situation) key() situationKey {
	flags := [...]bool{s.hasLoadedData, s.hasCaughtUp, s.isAlone, s.isFirst, s.isFounder, s.hasRunAlone, s.needsNoPeer}
	return situationKey{s.stage, len(s.peers), s.peers["b"], s.peers["c"], flags, s.node, s.old}
}

// enumerate applies each event to each situation until no new one appears. So it covers sequences of
// every length, and reports the shortest that breaks a rule.
func enumerate(t *testing.T, queue []*situation, brokenRule func(*situation) string) {
	seen, all, steps := map[situationKey]bool{}, events(), 0
	for ; len(queue) > 0; queue = queue[1:] {
		for _, e := range all {
			if e.peer != "" && !queue[0].lists(e.peer) {
				continue
			}
			next := *queue[0]
			next.peers, next.before, next.event = maps.Clone(next.peers), queue[0], e.name
			e.happen(&next)
			steps++
			if rule := brokenRule(&next); rule != "" {
				t.Fatalf("%s, but not after: %v", rule, &next)
			}
			if !seen[next.key()] {
				seen[next.key()] = true
				queue = append(queue, &next)
			}
		}
	}
	t.Logf("%d situations, %d steps", len(seen), steps)
}

func TestReadinessAgreesWithTheOldRules(t *testing.T) {
	enumerate(t, starts(), func(s *situation) string {
		if s.isReady() != s.old.isReady() || (s.stage == final) != s.old.isFinal || s.isAlone != s.old.alone {
			return "the rules agree"
		}
		return ""
	})
}

// oldRules are those of release 5.
type oldRules struct {
	isProvisional, isFinal, hasLoadedData, isFounder, hasRunAlone, isFirst, needsNoPeer, hasCaughtUp, alone bool

	n     int
	peers [2]oldPeer
}

type oldPeer struct{ caughtUp, noContact, hasTimedOut, hasShownCursors bool }

func (p oldPeer) isPending() bool { return !p.caughtUp && !p.noContact }

func (p oldPeer) isPendingAndNotSilent() bool {
	return p.isPending() && (!p.hasTimedOut || p.hasShownCursors)
}

func (r *oldRules) setPeers(names []string) {
	r.n, r.alone = len(names), r.alone && len(names) == 0
	clear(r.peers[r.n:])
}

func (r *oldRules) note(peer string, c contact) {
	switch p := &r.peers[peer[0]-'b']; c {
	case silent:
		p.hasTimedOut = true
	case absent:
		p.noContact = true
	case copying:
		p.noContact, p.hasShownCursors = false, true
	case copied:
		p.noContact, p.hasShownCursors, p.caughtUp = false, true, true
	}
}

func (r *oldRules) isOnlyNode() bool { return r.alone || r.isFirst && r.n == 0 }

func (r *oldRules) isUpToDate(isAwaited func(oldPeer) bool) bool {
	return (r.hasCaughtUp || r.needsNoPeer) && !slices.ContainsFunc(r.peers[:r.n], isAwaited)
}

func (r *oldRules) isReady() bool {
	return r.isFinal || r.isOnlyNode() || r.hasRunAlone && r.n == 0 || r.isProvisional && r.isUpToDate(oldPeer.isPendingAndNotSilent)
}

func (r *oldRules) update(node nodeState) {
	if r.isOnlyNode() && node.hasUpdated {
		r.isFounder, r.needsNoPeer = true, true
	}
	hasSettledList := r.isFounder || node.hasSettledList
	if hasSettledList && r.isOnlyNode() && node.hasData {
		r.hasRunAlone = true
	}
	if r.alone && !r.isFirst {
		return
	}
	if hasSettledList && r.isOnlyNode() {
		r.needsNoPeer = true
	}
	if r.isUpToDate(oldPeer.isPending) {
		r.isProvisional = r.isProvisional || hasSettledList || r.hasLoadedData
		r.isFinal = r.isFinal || hasSettledList && node.hasData
	}
}
