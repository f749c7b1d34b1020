package event

import (
	"time"

	"github.com/parley-go/parley/internal/draw"
)

// A link is one direction of the network between two nodes.
type link[M any] struct {
	from, to    int
	faults      Faults
	busyUntil   time.Duration // when the bandwidth allows the next message to leave
	cuts        uint32        // number of times that the link was cut
	cut         bool          // by Cut
	partitioned bool          // by Partition
	held        bool
	heldBack    []queuedEvent[M] // messages that were due while the link was held, in order
	main        Lane[M]
}

func (l *link[M]) isCut() bool { return l.cut || l.partitioned }

// A Lane is a numbered sequence of messages on a link. Each lane has its own random
// numbers, so that the messages of one lane do not change what happens to another.
type Lane[M any] struct {
	link        *link[M]
	key         uint64 // of its random numbers
	ordered     bool
	next        uint64        // number of the next message
	lastArrival time.Duration // of an ordered lane: the latest arrival so far
}

func (k *link[M]) newLane(l *Loop[M], name string, ordered bool) Lane[M] {
	from, to := l.nodes[k.from].name, l.nodes[k.to].name
	return Lane[M]{link: k, key: draw.Key(l.seed, "link", from, to, name), ordered: ordered}
}

// NextNumber returns the number of the next message and counts it.
func (l *Lane[M]) NextNumber() uint64 {
	n := l.next
	l.next++
	return n
}

// The random numbers of a message. Each fault has its own one, so that a test can remove
// one fault without changing the others.
const (
	drawDrop = iota
	drawDelay
	drawDuplicate
	drawReorder
	drawSecondDelay // of the second arrival of a duplicated message
	drawExtraDelay  // of a reordered message
	drawsPerMessage
)

// minReorderDelay is the shortest extra delay of a reordered message.
const minReorderDelay = time.Millisecond

// A delivery says when a message arrives, and whether it does.
type delivery struct {
	arrival       time.Duration
	secondArrival time.Duration // if duplicated

	duplicated, dropped bool
}

// planDelivery decides what happens to message n, which leaves at the given time. A higher
// probability of a fault changes only the messages that have this fault.
func (l *Lane[M]) planDelivery(n uint64, f *Faults, leaves time.Duration) delivery {
	random := func(number uint64) float64 { return draw.Float(draw.At(l.key, n*drawsPerMessage+number)) }
	delay := func(number uint64) time.Duration {
		if f.Delay == nil {
			return 0
		}
		return min(max(f.Delay(random(number)), 0), MaxDelay)
	}
	d := delivery{arrival: leaves + delay(drawDelay)}
	if l.ordered {
		d.arrival = max(d.arrival, l.lastArrival)
		l.lastArrival = d.arrival
	}
	if f.Reorder > 0 && random(drawReorder) < f.Reorder {
		d.arrival += max(delay(drawExtraDelay), minReorderDelay)
	}
	if f.Duplicate > 0 && random(drawDuplicate) < f.Duplicate {
		d.duplicated, d.secondArrival = true, d.arrival+delay(drawSecondDelay)
	}
	d.dropped = f.Drop > 0 && random(drawDrop) < f.Drop
	return d
}
