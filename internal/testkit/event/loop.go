package event

import (
	"fmt"
	"time"

	"github.com/parley-go/parley/internal/draw"
)

// A Kind says what an Event is.
type Kind uint8

// The kinds of events.
const (
	Message Kind = iota // a message reached its node
	Dropped             // a message was lost by chance
	Severed             // a message was lost because its link was cut
	Refused             // a message reached a node that is down
	Timer               // a timer that After has set fired
	Wake                // the time that WakeAt has set has come
)

// String returns the kind in one word, for traces.
func (k Kind) String() string {
	if names := [...]string{"message", "dropped", "severed", "refused", "timer", "wake"}; int(k) < len(names) {
		return names[k]
	}
	return fmt.Sprintf("Kind(%d)", uint8(k))
}

// An Event is what Next returns.
type Event[M any] struct {
	Kind       Kind
	Duplicated bool   // the message arrives twice
	Second     bool   // this is its second arrival
	From, To   int    // nodes; the same for Timer and Wake
	N          uint64 // number of the message in its lane, or of the timer
	Sent       time.Duration
	At         time.Duration // when the event happened
	Body       M
}

// A Loop is a network of nodes in virtual time. New returns one. It is not safe for
// concurrent use.
type Loop[M any] struct {
	seed            uint64
	defaults        func(from, to string) Faults
	now             time.Duration
	queue           Queue[queuedEvent[M]]
	nodes           []*node[M]
	hash            uint64
	partitionActive bool
}

// A queuedEvent is an event that is not due yet, or waits for a held link or a paused node.
type queuedEvent[M any] struct {
	lane               *Lane[M]
	n                  uint64
	sent               time.Duration
	epoch              uint32 // link.cuts when the message was sent, or node.crashes when the timer was set
	kind               Kind
	duplicated, second bool
	reachedNode        bool // the message has left its link and waits for a paused node
	body               M
}

type node[M any] struct {
	name      string
	timers    Lane[M]
	wakeTimer wakeTimer
	links     []*link[M] // by destination; nil if the link was never used
	crashes   uint32     // number of crashes; each one cancels all timers
	down      bool
	paused    bool
	group     int              // number of the node's group in the partition; 0: in none
	inbox     []queuedEvent[M] // events that were due while the node was paused
	outbox    []outgoing[M]    // messages that the node sent while it was paused
}

// A wakeTimer is the time that WakeAt has set. If WakeAt sets a later time, the event in
// the queue stays, and is queued again when it is due.
type wakeTimer struct {
	wantedAt     time.Duration
	queuedAt     time.Duration // time of the event in the queue
	queuedNumber uint64        // number of the event in the queue; 0: none
}

type outgoing[M any] struct {
	lane *Lane[M]
	n    uint64
	size int
	body M
}

// New returns a network of running nodes. All links have the given faults. Methods take the
// index of a node. Its name only decides its random numbers.
func New[M any](seed uint64, faults Faults, nodes ...string) (*Loop[M], error) {
	if err := faults.Validate(); err != nil {
		return nil, err
	}
	l := &Loop[M]{seed: seed, defaults: func(_, _ string) Faults { return faults }}
	for _, name := range nodes {
		l.Add(name)
	}
	return l, nil
}

// Add adds a running node and returns its index.
func (l *Loop[M]) Add(name string) int {
	i := len(l.nodes)
	n := &node[M]{name: name}
	n.timers = Lane[M]{link: &link[M]{from: i, to: i}, key: draw.Key(l.seed, "timer", name)}
	l.nodes = append(l.nodes, n)
	return i
}

// Now returns the virtual time since the start.
func (l *Loop[M]) Now() time.Duration { return l.now }

// Hash returns a hash of all events so far: their kinds, times, nodes and numbers.
func (l *Loop[M]) Hash() uint64 { return l.hash }

// Lane returns a new lane on a link. Its name decides its random numbers. The messages of an
// ordered lane arrive in order, except for the faults Reorder and Duplicate.
func (l *Loop[M]) Lane(from, to int, name string, ordered bool) *Lane[M] {
	lane := l.link(from, to).newLane(l, name, ordered)
	return &lane
}

// Send sends a message of size bytes. The messages of a link arrive in order, except for the
// faults Reorder and Duplicate.
func (l *Loop[M]) Send(from, to, size int, body M) {
	lane := &l.link(from, to).main
	l.SendOn(lane, lane.NextNumber(), size, body)
}

// SendOn sends message n of a lane. n decides the random numbers of the message.
func (l *Loop[M]) SendOn(lane *Lane[M], n uint64, size int, body M) {
	k := lane.link
	if from := l.nodes[k.from]; from.paused {
		from.outbox = append(from.outbox, outgoing[M]{lane, n, size, body})
		return
	}
	k.busyUntil = max(k.busyUntil, l.now) + k.faults.transmission(size)
	plan := lane.planDelivery(n, &k.faults, k.busyUntil)
	kind := Message
	switch {
	case k.isCut():
		kind = Severed
	case plan.dropped:
		kind = Dropped
	}
	queued := l.push(plan.arrival, lane, n, false)
	queued.kind, queued.sent, queued.epoch, queued.body = kind, l.now, k.cuts, body
	if plan.duplicated && kind == Message {
		queued.duplicated = true
		queued := l.push(plan.secondArrival, lane, n, true)
		queued.duplicated, queued.sent, queued.epoch, queued.body = true, l.now, k.cuts, body
	}
}

// After sets a timer that fires once, after d, with a Timer event. A crash of the node
// cancels it, a pause delays it.
func (l *Loop[M]) After(node int, d time.Duration, body M) {
	nd := l.nodes[node]
	n := nd.timers.NextNumber()
	timer := l.push(l.now+max(d, 0), &nd.timers, n, false)
	timer.kind, timer.sent, timer.epoch, timer.body = Timer, l.now, nd.crashes, body
}

// WakeAt sets the time of the node's next Wake event and replaces the time that was set
// before. A crash of the node cancels it, a pause delays it.
func (l *Loop[M]) WakeAt(node int, at time.Duration) {
	timer := &l.nodes[node].wakeTimer
	timer.wantedAt = at
	if timer.queuedNumber == 0 || at < timer.queuedAt {
		l.queueWake(node, at)
	}
}

func (l *Loop[M]) queueWake(node int, at time.Duration) {
	n := l.nodes[node]
	number := n.timers.NextNumber() + 1
	n.wakeTimer.queuedAt, n.wakeTimer.queuedNumber = at, number
	wake := l.push(max(at, l.now), &n.timers, number, false)
	wake.kind, wake.sent, wake.epoch = Wake, l.now, n.crashes
}

// wakeIsDue returns true if Wake event n wakes the node. It returns false if WakeAt has set
// another time since the event was queued.
func (l *Loop[M]) wakeIsDue(node int, n uint64) bool {
	timer := &l.nodes[node].wakeTimer
	switch {
	case n != timer.queuedNumber:
		return false
	case timer.wantedAt > l.now:
		l.queueWake(node, timer.wantedAt)
		return false
	}
	*timer = wakeTimer{}
	return true
}

// push adds an event to the queue and returns it, so that the caller can set the other
// fields. Events of several lanes that are due at the same time come in a random order of
// the lanes, which depends on the seed and the time.
func (l *Loop[M]) push(at time.Duration, lane *Lane[M], n uint64, second bool) *queuedEvent[M] {
	seq := 2 * n
	if second {
		seq++
	}
	queued := l.queue.Push(Key{At: at, Tie: draw.At(lane.key, uint64(at)), Seq: seq})
	queued.lane, queued.n, queued.second = lane, n, second
	return queued
}

// Due returns the time of the first queued event. It returns false if there is none. The
// event may turn out to be cancelled.
func (l *Loop[M]) Due() (at time.Duration, ok bool) {
	k, ok := l.queue.First()
	return k.At, ok
}

// Advance moves the time forward to the given one, or to the first queued event if that is
// earlier.
func (l *Loop[M]) Advance(to time.Duration) {
	if at, ok := l.Due(); ok {
		to = min(to, at)
	}
	l.now = max(l.now, to)
}

// Next moves the time forward to the next event and returns it. If no event is due until the
// given time, Next moves the time there and returns false.
func (l *Loop[M]) Next(until time.Duration) (e Event[M], ok bool) {
	for {
		k, ok := l.queue.First()
		if !ok || k.At > until {
			l.now = max(l.now, until)
			return e, false
		}
		k, queued := l.queue.Pop()
		l.now = max(l.now, k.At)
		due := *queued
		*queued = queuedEvent[M]{}
		if !l.handleArrival(&due) {
			continue
		}
		from, to := due.lane.link.from, due.lane.link.to
		l.hash = draw.At(l.hash^uint64(from)<<40^uint64(to)<<16^uint64(due.kind)^k.Seq<<4, uint64(l.now))
		return Event[M]{
			Kind: due.kind, Duplicated: due.duplicated, Second: due.second,
			From: from, To: to, N: due.n, Sent: due.sent, At: l.now, Body: due.body,
		}, true
	}
}

// handleArrival sets the kind of a queued event that is due: a message may have been lost or
// refused since it was sent. It returns false if Next must not return the event, because it was
// cancelled, or waits for a held link or a paused node.
func (l *Loop[M]) handleArrival(due *queuedEvent[M]) bool {
	k := due.lane.link
	to := l.nodes[k.to]
	switch {
	case due.kind == Dropped || due.kind == Severed:
		return true
	case due.kind >= Timer && due.epoch != to.crashes:
		return false
	}
	if due.kind == Message && !due.reachedNode {
		if due.epoch != k.cuts {
			due.kind = Severed
			return true
		}
		if k.held {
			k.heldBack = append(k.heldBack, *due)
			return false
		}
	}
	if due.kind == Message && to.down {
		due.kind = Refused
		return true
	}
	if to.paused {
		due.reachedNode = true
		to.inbox = append(to.inbox, *due)
		return false
	}
	return due.kind != Wake || l.wakeIsDue(k.to, due.n)
}

func (l *Loop[M]) link(from, to int) *link[M] {
	n := l.nodes[from]
	if to < len(n.links) && n.links[to] != nil {
		return n.links[to]
	}
	return l.newLink(from, to)
}

func (l *Loop[M]) newLink(from, to int) *link[M] {
	n := l.nodes[from]
	for len(n.links) < len(l.nodes) {
		n.links = append(n.links, nil)
	}
	k := &link[M]{from: from, to: to}
	k.main = k.newLane(l, "", true)
	if from != to {
		k.faults = l.defaults(n.name, l.nodes[to].name)
	}
	k.partitioned = l.inDifferentGroups(from, to)
	n.links[to] = k
	return k
}
