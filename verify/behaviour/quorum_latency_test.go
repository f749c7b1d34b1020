package behaviour

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// TestQuorumLatency sends one call after the other through one node, while one condition lasts. It
// measures how long the slowest calls take, and how many records the owners read for them.
func TestQuorumLatency(t *testing.T) {
	conditions := []func(*latencyCluster){
		(*latencyCluster).drawHealthy,
		(*latencyCluster).drawHangingMember,
		(*latencyCluster).drawSlowCalls,
		(*latencyCluster).drawSlowMember,
		(*latencyCluster).drawCutLink,
		(*latencyCluster).drawTwoSites,
		(*latencyCluster).drawSlowerLinks,
		(*latencyCluster).drawShortDeadlines,
		(*latencyCluster).drawSlowCallsAndHangingMember,
	}
	realSituations(t, "quorum/latency", 10*len(conditions), func(t *testing.T, s *situation) {
		c := drawLatencyCluster(s)
		conditions[s.Seed%len(conditions)](c)
		sim.Run(t, sim.Config{Seed: s.Inner, Faults: linkOf(c.roundTrip), Limit: time.Hour}, c.run)
	})
}

// A latencyCluster is one situation of TestQuorumLatency.
type latencyCluster struct {
	*situation
	members   []string
	caller    string // the node that makes the calls
	victim    string // a member other than the caller
	copies    int    // Config.N
	roundTrip time.Duration
	pause     time.Duration      // between two calls
	deadline  time.Duration      // of a Get; a Put has twice as long
	begin     func(w *sim.World) // starts the condition, when the keys are written
	end       func(w *sim.World) // lets the nodes close
	intercept transport.Interceptor
	reads     atomic.Int64 // of records, on all members
}

func drawLatencyCluster(s *situation) *latencyCluster {
	c := &latencyCluster{situation: s, copies: 3, deadline: time.Minute, begin: func(*sim.World) {}, end: func(*sim.World) {}}
	for i := range pick(s, 3, 3, 4, 5, 6, 7, 9) {
		c.members = append(c.members, fmt.Sprint("n", i))
	}
	if len(c.members) >= 5 && s.chance(0.2) {
		c.copies = 5
	}
	c.caller = mostly(s, c.members[0], "client")
	c.victim = pick(s, c.members[1:]...)
	c.roundTrip = time.Duration(s.size(500, 60_000)) * time.Microsecond
	c.pause = s.span(5*time.Millisecond, 100*time.Millisecond)
	s.say("%d members; N %d; calls through %s, %v apart; round trips take %v", len(c.members), c.copies, c.caller, c.pause, c.roundTrip)
	return c
}

// linkOf returns a link whose round trips take the given time, give or take a tenth.
func linkOf(roundTrip time.Duration) sim.Faults {
	return sim.Faults{Delay: sim.Uniform(roundTrip*9/20, roundTrip*11/20)}
}

// setLinks sets the round trip between each node of one list and each node of the other.
func setLinks(w *sim.World, these, those []string, roundTrip time.Duration) {
	for _, a := range these {
		for _, b := range those {
			if a != b {
				w.Link(a, b).Set(linkOf(roundTrip))
				w.Link(b, a).Set(linkOf(roundTrip))
			}
		}
	}
}

// nodes returns the members and the caller.
func (c *latencyCluster) nodes() []string {
	return slices.Compact(slices.Concat([]string{c.caller}, c.members))
}

// drawLongerTime returns a time that is clearly longer than a round trip, and well below the timeout.
func (c *latencyCluster) drawLongerTime() time.Duration {
	return c.span(10*time.Millisecond+5*c.roundTrip, 50*time.Millisecond+8*c.roundTrip)
}

func (c *latencyCluster) drawHealthy() { c.say("all are healthy") }

func (c *latencyCluster) drawHangingMember() {
	c.say("member %s hangs", c.victim)
	c.begin = func(w *sim.World) { w.Pause(c.victim) }
	c.end = func(w *sim.World) { w.Resume(c.victim) }
}

func (c *latencyCluster) drawCutLink() {
	c.say("the link to member %s is cut", c.victim)
	c.begin = func(w *sim.World) { w.Partition([]string{c.caller}, []string{c.victim}) }
}

func (c *latencyCluster) drawSlowMember() {
	roundTrip := c.drawLongerTime()
	c.say("member %s is always slow, with round trips of %v", c.victim, roundTrip)
	c.begin = func(w *sim.World) { setLinks(w, []string{c.victim}, c.nodes(), roundTrip) }
}

// drawTwoSites lets some keys have a quorum near the caller, and others not.
func (c *latencyCluster) drawTwoSites() {
	roundTrip := c.drawLongerTime()
	nodes := c.nodes()
	near := (len(nodes) + 1) / 2
	c.say("all are healthy, in two sites with round trips of %v between them", roundTrip)
	c.begin = func(w *sim.World) { setLinks(w, nodes[:near], nodes[near:], roundTrip) }
}

func (c *latencyCluster) drawSlowerLinks() {
	roundTrip := c.drawLongerTime()
	c.say("all links become slower, with round trips of %v", roundTrip)
	c.begin = func(w *sim.World) { setLinks(w, c.nodes(), c.nodes(), roundTrip) }
}

func (c *latencyCluster) drawSlowCalls() {
	percent := c.size(3, 25)
	delay := 2 * c.drawLongerTime()
	c.say("a share of all calls is slow: %d%% take %v longer", percent, delay)
	var mu sync.Mutex
	dice := rand.New(rand.NewPCG(c.Inner, 0))
	c.intercept = func(ctx context.Context, node, service string, request []byte, next transport.CallFunc) ([]byte, error) {
		mu.Lock()
		isSlow := dice.IntN(100) < percent
		mu.Unlock()
		if isSlow {
			rest(ctx, delay)
		}
		return next(ctx, node, service, request)
	}
}

func (c *latencyCluster) drawSlowCallsAndHangingMember() {
	c.drawSlowCalls()
	c.drawHangingMember()
}

func (c *latencyCluster) drawShortDeadlines() {
	c.deadline = c.roundTrip * time.Duration(c.size(12, 30)) / 10
	c.say("reads have a short deadline of %v", c.deadline)
	if c.chance(0.5) {
		c.drawHangingMember()
	}
}

// A readCounter is a storage that counts the records that are read from it.
type readCounter struct {
	*quorum.Memory
	reads *atomic.Int64
}

func (s readCounter) Get(key string) (quorum.Record, error) {
	s.reads.Add(1)
	return s.Memory.Get(key)
}

// start returns the stores when they are ready. The first one is that of the caller.
func (c *latencyCluster) start(w *sim.World) (stores []*quorum.Store) {
	members := started(ring.New(ring.Config{VirtualNodes: 16}, ringNodes(c.members)...))
	for _, name := range c.nodes() {
		stores = append(stores, started(quorum.Start(quorum.Config{
			Transport:      transport.Intercept(w.Join(name), transport.Interceptors{Call: c.intercept}),
			Ring:           members,
			Storage:        readCounter{quorum.NewMemory(), &c.reads},
			N:              c.copies,
			RepairInterval: time.Minute, // the family quorum measures repair
		})))
	}
	for _, store := range stores {
		if err := store.Ready(w.T().Context()); err != nil {
			w.T().Error(err)
		}
	}
	return stores
}

func (c *latencyCluster) run(w *sim.World) {
	const keys, gets, puts = 50, 600, 200
	stores := c.start(w)
	get := func(i int) error {
		ctx, cancel := context.WithTimeout(w.T().Context(), c.deadline)
		defer cancel()
		_, err := stores[0].Get(ctx, keyName(i%keys))
		return err
	}
	put := func(i int) error {
		ctx, cancel := context.WithTimeout(w.T().Context(), 2*c.deadline)
		defer cancel()
		_, err := stores[0].Put(ctx, keyName(i%keys), []byte("value"), quorum.Version{})
		return err
	}
	c.repeat(keys, put)
	time.Sleep(time.Second) // the last owners get the writes
	c.begin(w)
	c.reads.Store(0)
	c.notePercentiles("get", c.repeat(gets, get))
	c.cost("records_for_100_gets", float64(100*c.reads.Load())/gets)
	c.notePercentiles("put", c.repeat(puts, put))
	c.end(w)
	for _, store := range stores {
		if err := store.Close(); err != nil {
			w.T().Error(err)
		}
	}
}

// repeat makes n calls, and returns their durations.
func (c *latencyCluster) repeat(n int, call func(i int) error) (durations []time.Duration) {
	for i := range n {
		began := time.Now()
		if call(i) != nil {
			c.cost("calls_failed", 1)
		}
		durations = append(durations, time.Since(began))
		time.Sleep(c.pause)
	}
	return durations
}

func (c *latencyCluster) notePercentiles(call string, durations []time.Duration) {
	for _, p := range []int{50, 90, 99} {
		c.cost(fmt.Sprintf("%s_p%d_ms", call, p), percentile(durations, p))
	}
}
