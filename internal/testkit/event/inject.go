package event

import "fmt"

// Set replaces the faults of the link from one node to another, for messages that are sent
// from now on.
func (l *Loop[M]) Set(from, to int, f Faults) error {
	if err := f.Validate(); err != nil {
		return err
	}
	l.link(from, to).faults = f
	return nil
}

// SetDefaults replaces the faults of all links that have not been used yet. The function gets
// the names of two nodes, and must return valid faults.
func (l *Loop[M]) SetDefaults(faults func(from, to string) Faults) { l.defaults = faults }

// Faults returns the faults of the link from one node to another.
func (l *Loop[M]) Faults(from, to int) Faults { return l.link(from, to).faults }

// Partition splits the network into groups of nodes. Messages between two groups are lost,
// also those that are on their way. A node in no group reaches all others. Partition
// replaces an earlier one.
func (l *Loop[M]) Partition(groups ...[]int) error {
	groupOf := make([]int, len(l.nodes))
	for g, members := range groups {
		for _, i := range members {
			if groupOf[i] != 0 && groupOf[i] != g+1 {
				return fmt.Errorf("node %q is in two groups of the partition", l.nodes[i].name)
			}
			groupOf[i] = g + 1
		}
	}
	for i, n := range l.nodes {
		n.group = groupOf[i]
	}
	l.partitionActive = len(groups) > 0
	for k := range l.links {
		wasCut := k.isCut()
		k.partitioned = l.inDifferentGroups(k.from, k.to)
		if !wasCut && k.isCut() {
			l.loseMessagesOn(k)
		}
	}
	return nil
}

func (l *Loop[M]) inDifferentGroups(from, to int) bool {
	a, b := l.nodes[from].group, l.nodes[to].group
	return l.partitionActive && a != 0 && b != 0 && a != b
}

// Cut cuts the link from one node to another, in this direction. All messages are lost,
// also those that are on their way, until Heal or Mend.
func (l *Loop[M]) Cut(from, to int) {
	k := l.link(from, to)
	wasCut := k.isCut()
	k.cut = true
	if !wasCut {
		l.loseMessagesOn(k)
	}
}

// Mend ends Cut on one link.
func (l *Loop[M]) Mend(from, to int) { l.link(from, to).cut = false }

// Heal ends the partition and all cuts. Lost messages stay lost.
func (l *Loop[M]) Heal() {
	l.partitionActive = false
	for _, n := range l.nodes {
		n.group = 0
	}
	for k := range l.links {
		k.cut, k.partitioned = false, false
	}
}

// loseMessagesOn loses all messages that are on their way on a link.
func (l *Loop[M]) loseMessagesOn(k *link[M]) {
	k.cuts++
	l.requeue(&k.heldBack)
}

// Hold delays all messages on a link until Release.
func (l *Loop[M]) Hold(from, to int) { l.link(from, to).held = true }

// Release ends Hold. Messages that were due in the meantime arrive now, in order.
func (l *Loop[M]) Release(from, to int) {
	k := l.link(from, to)
	k.held = false
	l.requeue(&k.heldBack)
}

// Crash stops a node and cancels its timers. The node refuses messages that arrive. What it
// has sent still arrives, except for messages that it sent while it was paused.
func (l *Loop[M]) Crash(node int) {
	n := l.nodes[node]
	n.crashes++
	n.wakeTimer = wakeTimer{}
	n.down, n.paused = true, false
	for _, o := range n.outbox {
		lost := l.push(l.now, o.lane, o.n, false)
		lost.kind, lost.sent, lost.body = Severed, l.now, o.body
	}
	n.outbox = nil
	l.requeue(&n.inbox)
}

// Restart starts a node again. It gets messages that are still on their way to it.
func (l *Loop[M]) Restart(node int) { l.nodes[node].down = false }

// Pause stops a node until Resume: its timers, the messages that reach it, and those that
// it sends.
func (l *Loop[M]) Pause(node int) { l.nodes[node].paused = true }

// Resume ends Pause. The node now receives and sends the delayed messages, in order.
func (l *Loop[M]) Resume(node int) {
	n := l.nodes[node]
	n.paused = false
	l.requeue(&n.inbox)
	outbox := n.outbox
	n.outbox = nil
	for _, o := range outbox {
		l.SendOn(o.lane, o.n, o.size, o.body)
	}
}

// requeue makes events that have waited due now.
func (l *Loop[M]) requeue(waiting *[]queuedEvent[M]) {
	for _, e := range *waiting {
		*l.push(l.now, e.lane, e.n, e.second) = e
	}
	*waiting = nil
}

// links iterates over all links that were used, in a fixed order.
func (l *Loop[M]) links(yield func(*link[M]) bool) {
	for _, n := range l.nodes {
		for _, k := range n.links {
			if k != nil && !yield(k) {
				return
			}
		}
	}
}
