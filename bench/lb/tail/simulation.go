package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/testkit/event"
	"github.com/parley-go/parley/lb"
)

// The servers and clients in every scenario.
const (
	servers     = 50
	workers     = 8 // calls that a server handles at a time; others wait
	clients     = 10
	mean        = 10 * time.Millisecond // of the time that a server needs for a call
	utilization = 0.7
	failAfter   = time.Millisecond // a failing server answers after this
	hangFor     = time.Second      // the timeout of the clients

	warmUp = 2 * time.Second // not measured
)

// rate is the number of calls per second of all clients together.
const rate = utilization * servers * workers * float64(time.Second) / float64(mean)

// errFailed is the error of a failed or timed out call.
var errFailed = errors.New("failed")

// A kind is the kind of an event.
type kind uint8

const (
	arrival    kind = iota // a client sends a call
	completion             // a server has handled a call
	answer                 // a call fails or times out
	stall                  // a server pauses
	join                   // the last server joins
)

// A call is an event together with the call that it belongs to, if there is one.
type call struct {
	kind   kind
	client int32
	server int32
	number uint64        // counts the calls
	began  time.Duration // when the client sent it
	paused time.Duration // server.paused when the server started to handle it
	pick   lb.Pick
}

// A server handles calls in the order in which they arrive.
type server struct {
	busy    int
	queue   []call // waiting calls, from index first on
	first   int
	paused  time.Duration // the length of all pauses so far, including the whole of a present one
	resumes time.Duration // when the latest pause ends
	stalls  uint64
}

// A simulation simulates one scenario with one policy.
type simulation struct {
	scenario scenario
	now      time.Duration
	until    time.Duration // when the last call is sent; calls in flight are finished
	events   event.Queue[call]
	seq      uint64
	servers  [servers]server
	clients  [clients]*lb.Balancer
	names    [servers]string
	indexes  map[string]int32                          // of the servers, by name
	streams  struct{ gap, client, work, stall uint64 } // of random numbers
	result   result
}

// A result holds the measurements of the clients.
type result struct {
	latencies []time.Duration
	errors    int
}

func (r *result) quantile(q float64) time.Duration {
	return r.latencies[min(int(q*float64(len(r.latencies))), len(r.latencies)-1)]
}

func (r *result) errorShare() float64 { return float64(r.errors) / float64(len(r.latencies)) }

// simulate simulates a scenario. The calls, their times and their work depend only on the seed. Only the
// servers that they are sent to depend on config.
func simulate(s scenario, config lb.Config, seed uint64, measured time.Duration) (result, error) {
	sim := &simulation{scenario: s, until: warmUp + measured, indexes: map[string]int32{}}
	sim.streams.gap = draw.Key(seed, "gap")
	sim.streams.client = draw.Key(seed, "client")
	sim.streams.work = draw.Key(seed, "work")
	sim.streams.stall = draw.Key(seed, "stall")
	var backends []lb.Backend
	for i := range sim.names {
		sim.names[i] = fmt.Sprintf("server-%02d", i)
		sim.indexes[sim.names[i]] = int32(i)
		if i < servers-1 || s.joins == 0 {
			backends = append(backends, lb.Backend{Name: sim.names[i]})
		}
	}
	zero := time.Unix(1e9, 0)
	config.Now = func() time.Time { return zero.Add(sim.now) }
	for i := range sim.clients {
		config.Seed = draw.Key(seed, "balancer", fmt.Sprint(i))
		b, err := lb.New(config, backends...)
		if err != nil {
			return result{}, err
		}
		sim.clients[i] = b
	}
	sim.schedule(0, call{kind: arrival})
	if s.joins > 0 {
		sim.schedule(s.joins, call{kind: join})
	}
	if s.stallEvery > 0 {
		for i := range sim.servers {
			sim.scheduleStall(int32(i))
		}
	}
	for sim.events.Len() > 0 {
		k, c := sim.events.Pop()
		due := *c
		*c = call{}
		sim.now = k.At
		if err := sim.handle(due); err != nil {
			return result{}, err
		}
	}
	slices.Sort(sim.result.latencies)
	return sim.result, nil
}

func (sim *simulation) schedule(at time.Duration, c call) {
	sim.seq++
	*sim.events.Push(event.Key{At: at, Seq: sim.seq}) = c
}

// exponential returns an exponentially distributed duration for a random number.
func exponential(random uint64, mean float64) time.Duration {
	return time.Duration(-math.Log(1-draw.Float(random)) * mean)
}

func (sim *simulation) handle(c call) error {
	switch c.kind {
	case arrival:
		gap := exponential(draw.At(sim.streams.gap, c.number), float64(time.Second)/rate)
		if sim.now > sim.until {
			return nil
		}
		sim.schedule(sim.now+gap, call{kind: arrival, number: c.number + 1})
		return sim.send(c)
	case completion:
		sim.complete(c)
	case answer:
		sim.end(c, errFailed)
	case stall:
		s := &sim.servers[c.server]
		s.paused += stallDuration
		s.resumes = sim.now + stallDuration
		sim.scheduleStall(c.server)
	case join:
		backends := make([]lb.Backend, servers)
		for i := range backends {
			backends[i].Name = sim.names[i]
		}
		for _, b := range sim.clients {
			if err := b.Set(backends...); err != nil {
				return err
			}
		}
	}
	return nil
}

// send sends a call from a random client to the server that its balancer picks.
func (sim *simulation) send(c call) error {
	c.client = int32(draw.At(sim.streams.client, c.number) % clients)
	c.began = sim.now
	pick, err := sim.clients[c.client].Pick(lb.Request{Key: strconv.FormatUint(c.number, 10)})
	if err != nil {
		return err
	}
	c.pick = pick
	c.server = sim.indexes[c.pick.Backend().Name]
	switch c.kind = answer; {
	case sim.scenario.failing(int(c.server), sim.now):
		sim.schedule(sim.now+failAfter, c)
	case sim.scenario.hanging(int(c.server), sim.now):
		sim.schedule(sim.now+hangFor, c)
	default:
		c.kind = completion
		if s := &sim.servers[c.server]; s.busy == workers {
			s.queue = append(s.queue, c)
		} else {
			s.busy++
			sim.startWork(s, c)
		}
	}
	return nil
}

// startWork starts to handle a call.
func (sim *simulation) startWork(s *server, c call) {
	c.paused = s.paused
	factor := sim.scenario.latencyFactor(int(c.server), sim.now)
	takes := exponential(draw.At(sim.streams.work, c.number), float64(mean)*factor)
	sim.schedule(max(sim.now, s.resumes)+takes, c)
}

// complete ends a call and starts the next one. If the server has paused meanwhile, the call takes longer.
func (sim *simulation) complete(c call) {
	s := &sim.servers[c.server]
	if late := s.paused - c.paused; late > 0 {
		c.paused = s.paused
		sim.schedule(sim.now+late, c)
		return
	}
	sim.end(c, nil)
	if s.first == len(s.queue) {
		s.queue, s.first = s.queue[:0], 0
		s.busy--
		return
	}
	next := s.queue[s.first]
	s.queue[s.first] = call{}
	if s.first++; s.first > 1024 && s.first*2 > len(s.queue) {
		s.queue = append(s.queue[:0], s.queue[s.first:]...)
		s.first = 0
	}
	sim.startWork(s, next)
}

func (sim *simulation) end(c call, err error) {
	c.pick.Done(err)
	if !sim.isMeasured(c) {
		return
	}
	sim.result.latencies = append(sim.result.latencies, sim.now-c.began)
	if err != nil {
		sim.result.errors++
	}
}

// isMeasured reports whether a call was sent after the warm-up.
func (sim *simulation) isMeasured(c call) bool { return c.began >= warmUp }

func (sim *simulation) scheduleStall(server int32) {
	s := &sim.servers[server]
	s.stalls++
	gap := exponential(draw.At(sim.streams.stall, uint64(server)<<32|s.stalls), float64(sim.scenario.stallEvery))
	if at := max(sim.now, s.resumes) + gap; at <= sim.until {
		sim.schedule(at, call{kind: stall, server: server})
	}
}
