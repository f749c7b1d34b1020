package group

import (
	"cmp"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// A pool is one fair consumer whose handlers are always busy. Its repeats never succeed.
type pool struct {
	*State
	request  Request
	now      int64
	handlers int
	hasTopic bool   // there is an endless backlog
	key      uint64 // of its messages
	duration func(Message) int64

	repeats map[uint64]bool // by offset
	running []job
	used    [kinds]int64 // the time of the handlers
}

type job struct {
	offset uint64
	end    int64
}

func newPool(handlers int) *pool {
	p := &pool{State: New(1, 1), handlers: handlers, hasTopic: true, repeats: map[uint64]bool{}}
	p.request = Request{Consumer: 1, Number: 1, Lease: 1 << 50, MaxDeliveries: math.MaxInt, Fair: true}
	p.Report(0, &p.request)
	return p
}

func (p *pool) addRepeats(n int) {
	for range n {
		offset := p.Next()
		p.repeats[offset] = true
		p.Add(0, 0)
		p.Hold(p.now, offset, 0, 1)
	}
	p.Tick(p.now)
}

func (p *pool) kindOf(offset uint64) kind {
	if p.repeats[offset] {
		return repeat
	}
	return firstDelivery
}

// step starts all free handlers, and lets the first one return.
func (p *pool) step() {
	for len(p.running) < p.handlers {
		action, m := p.Decide(p.now, &p.request, func() bool { return p.hasTopic })
		if action == Extend || action == ExtendFirst {
			p.Add(p.key, 0)
			continue
		}
		p.Grant(p.now, &p.request)
		p.running = append(p.running, job{m.Offset, p.now + p.duration(m)})
	}
	slices.SortStableFunc(p.running, func(a, b job) int { return cmp.Compare(a.end, b.end) })
	ended := p.running[0]
	for _, j := range p.running {
		p.used[p.kindOf(j.offset)] += ended.end - p.now
	}
	p.now, p.running = ended.end, p.running[1:]
	report := Report{LeaseID: LeaseID{ended.offset, 1}, Outcome: Done}
	if p.repeats[ended.offset] {
		report.Outcome = Postponed
	}
	p.request.Reports = []Report{report}
	p.Report(p.now, &p.request)
}

func (p *pool) run(steps int) {
	for range steps {
		p.step()
	}
}

// Neither kind gets ahead by more than one delivery for each handler. After one kind has run alone,
// the count may begin anywhere within that bound.
func TestSimulationOfShares(t *testing.T) {
	for _, seed := range seedRange(t, *seeds) {
		random := rand.New(rand.NewPCG(seed, 1))
		p := newPool(1 + random.IntN(8))
		longest := [kinds]int64{firstDelivery: 1e6 << random.IntN(7), repeat: 1e6 << random.IntN(7)}
		p.duration = func(m Message) int64 { return random.Int64N(longest[p.kindOf(m.Offset)]) }
		ahead, behind := int64(p.handlers)*longest[repeat], int64(p.handlers)*longest[firstDelivery]
		alone := kind(seed % uint64(kinds))
		if alone == repeat {
			p.addRepeats(p.handlers)
			p.hasTopic = false
		}
		if alone != uncounted {
			p.run(200)
			ahead, behind = ahead+behind, ahead+behind
		}
		p.addRepeats(p.handlers + random.IntN(20))
		p.hasTopic, p.used = true, [kinds]int64{}
		for leases := range int64(1000) { // each of them has counted an extra nanosecond
			p.step()
			if lead := p.used[repeat] - p.used[firstDelivery]; lead > ahead+leases || -lead > behind+leases {
				t.Fatalf("seed %d, time %d: repeats are ahead by %d, want from %d to %d", seed, p.now, lead, -behind, ahead)
			}
		}
	}
}

func TestKindsAlternateWhileTheClockStandsStill(t *testing.T) {
	p := newPool(1)
	var offsets []uint64
	p.duration = func(m Message) int64 {
		offsets = append(offsets, m.Offset)
		return 0
	}
	p.addRepeats(1)
	p.run(6)
	require.Equal(t, []uint64{1, 2, 1, 3, 1, 4}, offsets)
}

func TestBusyKeyKeepsItsHandlerBesideSlowRepeats(t *testing.T) {
	p := newPool(8)
	p.key = 1
	p.duration = func(m Message) int64 { return [kinds]int64{firstDelivery: 10e6, repeat: 2e9}[p.kindOf(m.Offset)] }
	p.addRepeats(20)
	p.run(1000)
	require.Equal(t, p.now, p.used[firstDelivery])
}

func TestLongRepeatWithinItsShareLeavesNoDebt(t *testing.T) {
	p := newPool(4)
	p.duration = func(m Message) int64 { return [kinds]int64{firstDelivery: 3e9, repeat: 500e9}[p.kindOf(m.Offset)] }
	p.addRepeats(1)
	p.run(1000)
	require.Greater(t, p.now, int64(600e9))
	require.Equal(t, p.now, p.used[repeat], "the message has never waited")
}

func TestHandlersThatAreKeptFreeUseUpTheTurnOfFirstDeliveries(t *testing.T) {
	p := newPool(1)
	p.duration = func(Message) int64 { return 6e9 }
	p.addRepeats(1)
	p.step()
	require.Equal(t, int64(math.MaxInt64), p.KeptUntil())

	p.KeepFree(3)
	until := p.KeptUntil()
	require.InDelta(t, 8e9, until, 1)
	p.Tick(until - 1)
	require.True(t, p.yields(choice{turn: repeat}))
	p.Tick(until)
	require.False(t, p.yields(choice{turn: repeat}))
}

func TestRepeatWaitsForALimitedSearch(t *testing.T) {
	p := newPool(1)
	p.key, p.repeats[1] = 1, true
	p.duration = func(m Message) int64 { return 1 + 2*p.now }
	p.run(3)
	require.Equal(t, 1+maxSearch, p.Len())
}

// A broker ends the waits that are due before it gets its first request.
func TestDuePostponedMessagesTakeNoRoomInAFairGroupAfterRestore(t *testing.T) {
	p := newPool(1)
	p.hasTopic = false
	p.duration = func(Message) int64 { return 1 }
	p.addRepeats(3)
	p.run(3)
	s, err := Restore(p.now, [][]byte{p.Snapshot()})
	require.NoError(t, err)
	s.Tick(p.now)
	require.False(t, s.HasRoom(3))
	s.Report(p.now, &p.request)
	require.True(t, s.HasRoom(1))
}

// noteRequest computes whether the group is fair after a request.
func (s *simulation) noteRequest(r *Request) {
	if c := s.state.consumers[r.Consumer]; c != nil && r.Number <= c.request {
		return
	}
	s.fairUntil[r.Consumer] = 0
	if r.Fair {
		s.fairUntil[r.Consumer] = s.now + leaseLength
	}
	s.isFair = slices.Max(s.fairUntil[:]) > s.now
}

// checkOrderOfKind checks that a group offers the oldest message. In a fair group, that is the oldest
// first delivery, or the repeat that was due first. free has the messages of the same tenant that may
// run, in the order of the window.
func (s *simulation) checkOrderOfKind(next *modelMessage, free []*modelMessage) {
	for i, m := range free {
		switch {
		case m.Losses > 0 || s.isFair && m.hasWaited != next.hasWaited:
		case s.isFair && m.hasWaited:
			expect(s, "a repeat passes one that was due earlier", false, m.until < next.until)
		default:
			expect(s, "a message passes an older one", false, !m.promoted && i < slices.Index(free, next))
		}
	}
}
