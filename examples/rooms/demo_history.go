package main

import (
	"context"
	"sync"
)

// A history records what clients were told, to compare it with the database. It is safe for concurrent use.
type history struct {
	mu     sync.Mutex
	rooms  map[string]*roomHistory
	counts result
}

type roomHistory struct {
	sent     int   // visits
	answered []int // the count that each answered visit has returned
	highest  int   // of all answers, including those of reads
}

type result struct {
	requests, failed int
	violations
}

type violations struct {
	lost    int // answered visits that were overwritten, or that the database lacks
	stale   int // reads that have missed what an earlier answer showed
	doubled int // visits in the database beyond all that were sent
}

func newHistory() *history { return &history{rooms: map[string]*roomHistory{}} }

// send makes one request, and records its outcome.
func (h *history) send(ctx context.Context, do doFunc, r request) error {
	ctx, cancel := context.WithTimeout(ctx, clientTimeout)
	defer cancel()
	highest := h.begin(r)
	answer, err := do(ctx, r)

	h.mu.Lock()
	defer h.mu.Unlock()
	if err != nil {
		h.counts.failed++
		return err
	}
	past := h.rooms[r.Room]
	past.highest = max(past.highest, answer.Visits)
	if r.Visit {
		past.answered = append(past.answered, answer.Visits)
	} else if answer.Visits < highest {
		h.counts.stale++
	}
	return nil
}

func (h *history) begin(r request) (highest int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.counts.requests++
	if h.rooms[r.Room] == nil {
		h.rooms[r.Room] = &roomHistory{}
	}
	if r.Visit {
		h.rooms[r.Room].sent++
	}
	return h.rooms[r.Room].highest
}

// compare returns the result of all requests so far. If two visits have returned the same count, one is lost.
func (h *history) compare(database map[string]room) result {
	h.mu.Lock()
	defer h.mu.Unlock()
	total := h.counts
	for name, past := range h.rooms {
		stored := database[name].Visits
		total.doubled += max(0, stored-past.sent)
		seen := map[int]bool{}
		for _, count := range past.answered {
			if seen[count] || count > stored {
				total.lost++
			}
			seen[count] = true
		}
	}
	return total
}
