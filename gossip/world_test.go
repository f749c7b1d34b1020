package gossip

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/draw"
	"github.com/parley-go/parley/internal/testkit/event"
)

// A world runs cores on a simulated network in virtual time, and checks the invariants
// of the protocol while it does.
type world struct {
	t      *testing.T
	seed   uint64
	loop   *event.Loop[*message]
	nodes  []*testNode
	byName map[string]int
	random *rand.Rand

	seeds    []string
	adjust   func(*settings)             // changes the settings of nodes that start, if not nil
	route    func(from, to int) int      // which of several nodes with one name a message reaches, if not nil
	onEvent  func(observer int, e Event) // if not nil
	encode   bool                        // whether messages pass through their encoding
	messages int                         // sent
	bytes    int                         // of them, if encode
	contacts map[[2]int]time.Duration    // when two nodes last talked, the lower index first
	failures map[string]int              // Failed events about nodes that were healthy and reachable, by observer and subject
	side     map[int]int                 // of the partition
}

type testNode struct {
	name      string
	core      *core
	up        bool
	unhealthy bool // a fault affects it, so that a report of its failure is no error
	blocked   bool // its messages wait, its timers run
	held      []heldMessage
	list      []*Member // when check last ran

	incarnations map[string]uint64 // by name, when check last ran
}

type heldMessage struct {
	from, to int
	m        *message
}

// forgetAfter is shorter than the default, so that tests can wait for it.
const forgetAfter = 20 * time.Minute

// epoch is the wall clock at the start of a world.
const epoch = 1_700_000_000_000

func newWorld(t *testing.T, seed uint64, size int) *world {
	w := &world{
		t: t, seed: seed, byName: map[string]int{}, random: rand.New(draw.NewStream(seed, "world")),
		contacts: map[[2]int]time.Duration{}, failures: map[string]int{}, side: map[int]int{}, encode: size <= 8,
	}
	var err error
	w.loop, err = event.New[*message](seed, event.Faults{Delay: event.Uniform(300*time.Microsecond, 700*time.Microsecond)})
	require.NoError(t, err)
	for i := range size {
		w.add(fmt.Sprintf("n%03d", i))
	}
	w.seeds = []string{"n000"}
	return w
}

func (w *world) add(name string) int {
	i := w.loop.Add(fmt.Sprint(name, "/", len(w.nodes)))
	w.nodes = append(w.nodes, &testNode{name: name})
	w.byName[name] = i
	return i
}

// start begins a new run of a node, which knows nothing but the seeds.
func (w *world) start(i int) {
	n := w.nodes[i]
	started := epoch + w.loop.Now().Milliseconds()
	s := settings{
		name: n.name, started: started, incarnation: uint64(started)<<16 | uint64(i),
		seeds:    slices.DeleteFunc(slices.Clone(w.seeds), func(name string) bool { return name == n.name }),
		address:  "10.0.0.1:" + n.name,
		interval: time.Second, replyTimeout: time.Second / 2, refuteTimeout: 2 * time.Second, forgetAfter: forgetAfter,
		seed: w.seed,
	}
	if w.adjust != nil {
		w.adjust(&s)
	}
	n.core, n.up, n.blocked, n.held, n.list = newCore(s, w.loop.Now()), true, false, nil, nil
	n.incarnations = map[string]uint64{}
	w.loop.Restart(i)
	w.flush(i)
}

func (w *world) startAll() {
	for i := range w.nodes {
		w.start(i)
	}
}

// startAndSettle starts all nodes and runs until every node knows all others and the cluster is
// quiet.
func (w *world) startAndSettle() {
	w.startAll()
	w.require(30*time.Second, "a complete view", w.viewsAreEqual)
	w.run(10*time.Second + time.Duration(w.random.Int64N(int64(5*time.Second))))
}

func (w *world) crash(i int) {
	w.nodes[i].up = false
	w.loop.Crash(i)
}

// block holds all messages from and to a node, as if it was too busy to read and write.
func (w *world) block(i int) { w.nodes[i].blocked = true }

func (w *world) unblock(i int) {
	n := w.nodes[i]
	n.blocked = false
	held := n.held
	n.held = nil
	for _, h := range held {
		if h.from == i {
			w.transmit(h.from, h.to, h.m)
		} else {
			w.deliver(h.from, h.to, h.m)
		}
	}
}

// split parts the network: nodes of different sides cannot talk. Those that are not named
// are on side 0.
func (w *world) split(side map[int]int) {
	w.side = side
	groups := map[int][]int{}
	for i := range w.nodes {
		groups[side[i]] = append(groups[side[i]], i)
	}
	if len(side) == 0 {
		w.loop.Heal()
		return
	}
	require.NoError(w.t, w.loop.Partition(slices.Collect(maps.Values(groups))...))
}

// lose sets the share of messages to some nodes that is lost.
func (w *world) lose(share float64, nodes []int) {
	for _, to := range nodes {
		for from := range w.nodes {
			if from != to {
				require.NoError(w.t, w.loop.Set(from, to, event.Faults{Drop: share, Delay: event.Uniform(300*time.Microsecond, 700*time.Microsecond)}))
			}
		}
		w.nodes[to].unhealthy = share > 0
	}
}

func (w *world) heal() { w.split(nil) }

// flush sends what a core has to send.
func (w *world) flush(i int) {
	c := w.nodes[i].core
	for _, out := range c.out {
		to, known := w.byName[out.to]
		if !known {
			continue
		}
		if w.route != nil {
			to = w.route(i, to)
		}
		w.transmit(i, to, out.message)
	}
	c.out = c.out[:0]
	w.check(i)
	w.loop.WakeAt(i, c.wake)
}

func (w *world) transmit(from, to int, m *message) {
	if w.nodes[from].blocked {
		w.nodes[from].held = append(w.nodes[from].held, heldMessage{from, to, m})
		return
	}
	w.messages++
	if w.encode {
		body := m.append(nil)
		w.bytes += len(body)
		decoded, err := decode(body)
		if err != nil {
			w.t.Fatal(err)
		}
		m = decoded
	}
	w.contacts[[2]int{min(from, to), max(from, to)}] = w.loop.Now()
	w.loop.Send(from, to, 0, m)
}

func (w *world) deliver(from, to int, m *message) {
	n := w.nodes[to]
	switch {
	case !n.up:
	case n.blocked:
		n.held = append(n.held, heldMessage{from, to, m})
	default:
		n.core.step(w.loop.Now(), w.nodes[from].name, m)
		w.flush(to)
	}
}

// run lets some time pass.
func (w *world) run(d time.Duration) { w.runUntil(d, func() bool { return false }) }

// runUntil runs until the condition holds, which it looks at every 50 ms, or until the
// time is over. It returns how long that took.
func (w *world) runUntil(limit time.Duration, condition func() bool) (took time.Duration, ok bool) {
	start := w.loop.Now()
	for next := start; next <= start+limit; next += 50 * time.Millisecond {
		for e, ok := w.loop.Next(next); ok; e, ok = w.loop.Next(next) {
			switch e.Kind {
			case event.Message:
				w.deliver(e.From, e.To, e.Body)
			case event.Wake:
				c := w.nodes[e.To].core
				if c.wake <= w.loop.Now() {
					c.tick(w.loop.Now())
					if c.wake <= w.loop.Now() {
						w.t.Fatalf("seed %d, %v: tick would be called again at once", w.seed, w.loop.Now())
					}
				}
				w.flush(e.To)
			}
		}
		if condition() {
			return w.loop.Now() - start, true
		}
	}
	return limit, false
}

// require runs until the condition holds, and fails the test if that takes too long.
func (w *world) require(limit time.Duration, what string, condition func() bool) time.Duration {
	w.t.Helper()
	took, ok := w.runUntil(limit, condition)
	if !ok {
		w.t.Fatalf("seed %d: no %s within %v\n%s", w.seed, what, limit, w.describe())
	}
	return took
}

// check looks at what a node reports since the last call.
func (w *world) check(i int) {
	n := w.nodes[i]
	if !n.core.changed {
		return
	}
	n.core.changed = false
	w.checkView(n)
	before := map[string]*Member{}
	for _, m := range n.list {
		before[m.Name] = m
	}
	list := n.core.members()
	for _, e := range changes(n.list, list) {
		old := before[e.Member.Name]
		w.checkOrder(i, old != nil && old.isMember(), old != nil && old.Suspected, e)
		if e.Kind == Failed && w.isFalseFailure(i, e.Member) {
			w.failures[n.name+" about "+e.Member.Name]++
		}
		if w.onEvent != nil {
			w.onEvent(i, e)
		}
	}
	n.list = list
}

// checkView checks that the digest is that of the view and that no entry went back.
func (w *world) checkView(n *testNode) {
	var digest uint64
	for _, p := range n.core.sorted {
		digest += p.hash()
		if p.incarnation < n.incarnations[p.name] {
			w.t.Errorf("seed %d, %v: the entry of %s went back on %s", w.seed, w.loop.Now(), p.name, n.name)
		}
		n.incarnations[p.name] = p.incarnation
	}
	if digest != n.core.digest {
		w.t.Errorf("seed %d, %v: %s has a digest that is not that of its view", w.seed, w.loop.Now(), n.name)
	}
}

// checkOrder checks the order of events that EventKind documents.
func (w *world) checkOrder(i int, member, suspected bool, e Event) {
	ok := true
	switch e.Kind {
	case Joined:
		ok = !member
	case Suspected:
		ok = !suspected
	case Refuted:
		ok = member && suspected
	case Updated, Failed, Left:
		ok = member
	}
	if !ok {
		w.t.Errorf("seed %d, %v: %s reports %v about %s, which was a member: %v, suspected: %v",
			w.seed, w.loop.Now(), w.nodes[i].name, e.Kind, e.Member.Name, member, suspected)
	}
}

// isFalseFailure reports whether a member that node i reports as failed is healthy, and i can
// reach it.
func (w *world) isFalseFailure(i int, m Member) bool {
	subject := w.byName[m.Name]
	s := w.nodes[subject]
	return s.up && !s.unhealthy && w.side[i] == w.side[subject] &&
		s.core.started == m.Started.UnixMilli()
}

// falseFailures returns the wrong reports of failures so far.
func (w *world) falseFailures() int {
	sum := 0
	for _, n := range w.failures {
		sum += n
	}
	return sum
}

// viewsAreCorrect reports whether the members that each running node lists are exactly the
// nodes that it can reach.
func (w *world) viewsAreCorrect() bool {
	for i, n := range w.nodes {
		if !n.up {
			continue
		}
		for _, m := range n.core.members() {
			other := w.byName[m.Name]
			reachable := w.nodes[other].up && w.side[i] == w.side[other]
			if m.isMember() != reachable || m.Suspected {
				return false
			}
		}
	}
	return true
}

// viewsAreEqual reports whether all nodes that are up list each other, and no other nodes, as
// members in good health, with the same digest.
func (w *world) viewsAreEqual() bool {
	up := 0
	var digest uint64
	for _, n := range w.nodes {
		if n.up {
			up++
			digest = n.core.digest
		}
	}
	for _, n := range w.nodes {
		if n.up && (n.core.digest != digest || len(n.core.rings[0])+1 != up) {
			return false
		}
	}
	return w.viewsAreCorrect()
}

// describe lists for each node how it sees the others.
func (w *world) describe() (s string) {
	for _, n := range w.nodes {
		if !n.up {
			s += n.name + " is down\n"
			continue
		}
		s += fmt.Sprintf("%s (digest %x, isolated %v):", n.name, n.core.digest, n.core.isolated)
		for _, m := range n.core.members() {
			switch {
			case m.failed:
				s += " " + m.Name + "=failed"
			case m.left:
				s += " " + m.Name + "=left"
			case m.Suspected:
				s += " " + m.Name + "=suspected"
			}
		}
		s += fmt.Sprintf(" and %d others\n", len(n.core.rings[0]))
	}
	return s
}

// connections returns how many others a node has talked to within the last window: the
// mean and the most.
func (w *world) connections(window time.Duration) (mean float64, most int) {
	count := make([]int, len(w.nodes))
	for pair, at := range w.contacts {
		if w.loop.Now()-at <= window && w.nodes[pair[0]].up && w.nodes[pair[1]].up {
			count[pair[0]]++
			count[pair[1]]++
		}
	}
	sum, up := 0, 0
	for i, n := range w.nodes {
		if n.up {
			up++
			sum += count[i]
		}
	}
	return float64(sum) / float64(up), slices.Max(count)
}
