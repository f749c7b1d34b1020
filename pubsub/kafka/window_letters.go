package kafka

import (
	"slices"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// A letter is a head that the group has given up on. It stays a head until Kafka has stored it.
type letter struct {
	*record
	reason       string
	lastDelivery int
	since        time.Time
}

// collectLetters takes the exhausted heads out of the State.
func (w *window) collectLetters(now time.Time) {
	for _, m := range w.state.Exhausted() {
		_, r := w.find(m.Offset)
		r.exhausted = true
		w.state.Settle(m.Offset)
		w.letters = append(w.letters, letter{record: r, reason: m.Reason, lastDelivery: m.Deliveries, since: now})
		wait.Wake(w.wakeLetters)
	}
}

// nextLetters returns the dead letters that are not stored yet.
func (w *window) nextLetters() []letter {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.letters)
}

// lettersStored settles the records of some dead letters.
func (w *window) lettersStored(letters []letter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	now := time.Now()
	for _, l := range letters {
		if p, r := w.find(l.id()); r == l.record {
			r.exhausted = false
			p.settle(r, now)
		}
	}
	w.letters = slices.DeleteFunc(w.letters, func(l letter) bool { return !l.exhausted })
	w.deadLetters += len(letters)
	w.changed.Announce()
	wait.Wake(w.wakeExchange)
}

func (w *window) setDeadLetters(count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.deadLetters = count
}
