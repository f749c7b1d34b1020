package quorum

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/quorum/internal/placement"
)

const (
	raceInterval  = time.Second             // between two reads that ask all owners at once
	minHedgeDelay = 2500 * time.Microsecond // is added to three times the usual duration of a round
)

// lostRace is the penalty of an owner that was only slower than others. It may well be healthy, so it
// stays ahead of every owner that was late.
const lostRace = 1

// A ranking says which owners a read asks first, and how long it waits for them. It prefers the
// same peers for a long time, so that their requests share calls. An owner that fails or is late
// moves back, further each time. Now and then a read asks all owners, so that the nearest ones move
// to the front again. A ranking is safe for concurrent use.
type ranking struct {
	self     string
	maxDelay time.Duration // leaves a round time for a second call before its timeout

	mu       sync.Mutex
	penalty  map[string]uint64 // by owner: 0, lostRace, or more if it was late; guarded by mu
	usual    time.Duration     // moving average of the rounds; guarded by mu
	nextRace time.Time         // guarded by mu
}

// choose returns the best owners with which a round can reach its goal, and the very best of them.
// It returns no owners if the round has to ask all.
func (k *ranking) choose(t *tally, goal goal) (chosen, best placement.OwnerSet) {
	var buffer [maxOwners]int
	for _, i := range k.appendSorted(buffer[:0], t.Group) {
		chosen |= 1 << i
		if best == 0 {
			best = chosen
		}
		if goal(t, chosen).isEnough() {
			return chosen, best
		}
	}
	return 0, 0
}

// appendSorted appends the owners, the best first, unless the round has to ask all. Among equals, this
// node is first and the names after its own follow, so that the nodes prefer different peers.
func (k *ranking) appendSorted(owners []int, g *placement.Group) []int {
	k.mu.Lock()
	defer k.mu.Unlock()
	if now := time.Now(); !now.Before(k.nextRace) || k.usual > k.maxDelay {
		k.nextRace = now.Add(raceInterval)
		return owners
	}
	first, _ := slices.BinarySearch(g.Owners, k.self)
	for i := range g.Owners {
		owners = append(owners, (first+i)%len(g.Owners))
	}
	slices.SortStableFunc(owners, func(i, j int) int { return cmp.Compare(k.penalty[g.Owners[i]], k.penalty[g.Owners[j]]) })
	return owners
}

// hedgeDelay returns how long a round waits for the chosen owners before it asks the other ones.
// It leaves these at least half of the time until the deadline of ctx.
func (k *ranking) hedgeDelay(ctx context.Context) time.Duration {
	limit := k.maxDelay
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	return min(minHedgeDelay+3*k.usual, limit)
}

// noteDuration is told how long the owners took to reach the goal of a round.
func (k *ranking) noteDuration(d time.Duration) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.usual += (d - k.usual) / 8
}

// noteLate is told about the chosen owners that have failed, or have not counted in time.
func (k *ranking) noteLate(owners []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, name := range owners {
		k.penalty[name] = max(k.penalty[name], lostRace) + 1
	}
}

// noteRace is told about a round that has reached its goal after it asked all owners.
func (k *ranking) noteRace(t *tally) {
	counted := t.countedOwners(t.view.ReadSide())
	k.mu.Lock()
	defer k.mu.Unlock()
	for i, name := range t.Owners {
		if counted.Has(i) {
			delete(k.penalty, name)
		} else {
			k.penalty[name] = max(k.penalty[name], lostRace)
		}
	}
}

// forget removes a peer that is no member any more.
func (k *ranking) forget(peer string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.penalty, peer)
}
