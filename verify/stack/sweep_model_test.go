package stack

import (
	"container/heap"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/parley-go/parley/lb"
)

// This file runs a scenario as events on a virtual clock, around real Balancers. It has no goroutines, so
// a seed fixes the result. It models no breakers, zones or failed dials.

var errUnavailable = errors.New("unavailable")

type modelServer struct {
	faulty  bool
	freeAt  []time.Duration // of each worker
	waiting []time.Duration // when each waiting call leaves the queue, if the server is guarded
}

// serve returns when and how an attempt ends.
func (sv *modelServer) serve(s *scenario, r *rand.Rand, now time.Duration) (time.Duration, error) {
	work := time.Duration((0.5 + r.Float64()) * float64(s.call))
	if s.exponential {
		work = time.Duration(r.ExpFloat64() * float64(s.call))
	}
	deadline := now + s.timeout
	timedOut, timeoutErr := deadline+time.Duration(r.Int64N(int64(time.Millisecond))), context.DeadlineExceeded
	if s.lateness == timesOut {
		timeoutErr = errUnavailable
	}
	hit, noisy := sv.faulty && s.isTroubled(now) && r.Float64() < s.strength, r.Float64() < s.noise
	for len(sv.waiting) > 0 && sv.waiting[0] <= now {
		sv.waiting = sv.waiting[1:]
	}
	switch {
	case hit && s.trouble == failsFast, noisy && s.noiseIsFast, s.guarded && len(sv.waiting) >= s.workers:
		return now + roundTrip, errUnavailable
	case hit && s.trouble == hangs:
		return timedOut, timeoutErr
	case hit && s.trouble == slowsDown:
		work = time.Duration(float64(work) * s.strength)
	}
	worker := &sv.freeAt[slices.Index(sv.freeAt, slices.Min(sv.freeAt))]
	start := max(now, *worker)
	if hit && s.trouble == stops {
		start = max(start, troubleBegins+s.length)
	}
	end := start + work
	if s.guarded && start > now {
		sv.waiting = append(sv.waiting, min(start, deadline))
	}
	switch {
	case s.lateness == worksOff, s.lateness != drops && start < deadline:
		*worker = end
	case start < deadline:
		*worker = min(end, deadline)
	}
	switch {
	case end > deadline:
		return timedOut, timeoutErr
	case noisy, hit && s.trouble == failsLate:
		return end, errUnavailable
	}
	return end, nil
}

type modelClient struct {
	balancer *lb.Balancer // nil for plain round robin
	turn     int
	budget   float64 // retries
}

type modelRequest struct {
	client   *modelClient
	begun    time.Duration
	attempts int
	tried    *lb.Tried

	// Of the latest attempt.
	pick   lb.Pick
	endsAt time.Duration
	err    error
}

// runningRequests is a heap, with the attempt that ends first on top.
type runningRequests []*modelRequest

func (h runningRequests) Len() int           { return len(h) }
func (h runningRequests) Less(i, j int) bool { return h[i].endsAt < h[j].endsAt }
func (h runningRequests) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *runningRequests) Push(q any)        { *h = append(*h, q.(*modelRequest)) }

func (h *runningRequests) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// A model is one run of a scenario.
type model struct {
	scenario scenario
	now      time.Duration
	random   *rand.Rand // of the servers; the arrivals have their own, so that all policies get the same
	servers  []modelServer
	clients  []modelClient
	running  runningRequests

	recoveredAt   time.Duration
	during, after tally
}

func newModel(s scenario, policy lb.Policy) *model {
	m := &model{scenario: s, random: rand.New(rand.NewPCG(s.seed, 2)), recoveredAt: s.recoveredAt()}
	var backends []lb.Backend
	for i := range s.servers {
		m.servers = append(m.servers, modelServer{faulty: i < s.faulty, freeAt: make([]time.Duration, s.workers)})
		backends = append(backends, lb.Backend{Name: strconv.Itoa(i), Data: i})
	}
	clock := func() time.Time { return time.Unix(1e9, int64(m.now)) }
	for i := range uint64(s.clients) {
		client := modelClient{turn: m.random.IntN(s.servers)}
		if policy != nil {
			client.balancer = must(lb.New(lb.Config{Policy: policy, Seed: 100*s.seed + i + 1, Now: clock}, backends...))
		}
		m.clients = append(m.clients, client)
	}
	return m
}

func (m *model) beginRequest(c *modelClient) {
	q := &modelRequest{client: c, begun: m.now}
	if m.scenario.retries {
		q.tried, c.budget = new(lb.Tried), min(c.budget+0.2, 20)
	}
	m.beginAttempt(q)
}

func (m *model) beginAttempt(q *modelRequest) {
	q.attempts++
	q.client.turn++
	index := q.client.turn % len(m.servers)
	if b := q.client.balancer; b != nil {
		q.pick = must(b.Pick(lb.Request{Tried: q.tried}))
		index = q.pick.Backend().Data.(int)
	}
	q.endsAt, q.err = m.servers[index].serve(&m.scenario, m.random, m.now)
	heap.Push(&m.running, q)
}

// endAttempt advances the clock to the end of the next attempt, and retries or counts its request.
func (m *model) endAttempt() {
	q := heap.Pop(&m.running).(*modelRequest)
	m.now = q.endsAt
	q.pick.Done(q.err)
	switch {
	case q.err != nil && q.attempts < 3 && q.client.budget >= 1:
		q.client.budget--
		m.beginAttempt(q)
	case m.scenario.isTroubled(q.begun):
		m.during.add(q.err)
	case q.begun >= m.recoveredAt:
		m.after.add(q.err)
	}
}

// run returns the successes during the trouble, and after the time for recovery. With a nil policy, each
// client uses plain round robin instead of a Balancer.
func (s scenario) run(policy lb.Policy) result {
	m, arrivals := newModel(s, policy), rand.New(rand.NewPCG(s.seed, 1))
	for next, end := time.Duration(0), s.end(); next < end; {
		for len(m.running) > 0 && m.running[0].endsAt <= next {
			m.endAttempt()
		}
		m.now = next
		m.beginRequest(&m.clients[arrivals.IntN(s.clients)])
		load := s.load
		if s.trouble == peak && s.isTroubled(next) {
			load = s.strength
		}
		next += time.Duration(arrivals.ExpFloat64() / (load * s.capacity()) * 1e9)
	}
	for len(m.running) > 0 {
		m.endAttempt()
	}
	return result{m.during.percent(), m.after.percent()}
}
