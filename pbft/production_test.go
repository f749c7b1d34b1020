package pbft

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A counter counts commands. The command "pad N" adds N bytes to its snapshots.
type counter struct {
	release   int           // is a part of the answer to a query
	writeTime *atomic.Int64 // of a snapshot
	state     struct{ Count, Padding uint64 }
}

func newCounter() *counter { return &counter{writeTime: new(atomic.Int64)} }

func (c *counter) Apply(commands []raft.Command) error {
	for i, command := range commands {
		if size, ok := strings.CutPrefix(string(command.Data), "pad "); ok {
			c.state.Padding, _ = strconv.ParseUint(size, 10, 64)
		}
		c.state.Count++
		commands[i].Result = fmt.Append(nil, c.state.Count)
	}
	return nil
}

// Query panics if the query is empty.
func (c *counter) Query(_ context.Context, query []byte) ([]byte, error) {
	return fmt.Append(nil, query[0], c.release, c.state.Count), nil
}

func (c *counter) Snapshot() (func(io.Writer) error, error) {
	state := c.state
	return func(w io.Writer) error {
		time.Sleep(time.Duration(c.writeTime.Load()))
		data, _ := binary.Append(nil, binary.LittleEndian, state)
		_, err := w.Write(append(data, make([]byte, state.Padding)...))
		return err
	}, nil
}

func (c *counter) Restore(r io.Reader) error { return binary.Read(r, binary.LittleEndian, &c.state) }

const (
	productionPeriod = 8 // Config.CheckpointBatches
	productionPause  = 500 * time.Millisecond
)

// A production is an honest group under steady load.
type production struct {
	*cluster
	random     *rand.Rand
	release    int
	writeTimes map[string]*atomic.Int64
	visitors   int

	mu      sync.Mutex
	longest time.Duration // that a command of the load has taken in this event
	results map[string]bool
}

// An event is something that happens to a group in production. No command may take longer than
// limit meanwhile.
type event struct {
	run   func(*production)
	limit time.Duration
}

var events = map[string]event{
	"firewall":       {(*production).cutClientsFromPrimary, 2 * time.Second},
	"upgrade":        {(*production).upgradeStateMachine, 5 * time.Second},
	"query panics":   {(*production).panicInQuery, time.Second},
	"key withdrawn":  {(*production).withdrawKey, 5 * time.Second},
	"unequal disks":  {(*production).writeSlowSnapshots, 8 * time.Second},
	"new disk":       {(*production).replaceDiskOfLargeState, 3 * time.Second},
	"member is away": {(*production).isolateMember, 3 * time.Second},
	"power failure":  {(*production).restartAll, 5 * time.Second},
	"stall":          {(*production).stallMember, 3 * time.Second},
}

func TestEventsOfProduction(t *testing.T) {
	for _, name := range []string{"firewall", "upgrade", "unequal disks"} {
		t.Run(name, func(t *testing.T) {
			runProduction(t, setup{}, func(p *production) { p.survive(name) })
		})
	}
}

func TestRandomEventsOfProduction(t *testing.T) {
	if os.Getenv("SIM_SEEDS") == "" && os.Getenv("SIM_SEED") == "" {
		t.Skip("takes up to a second for each seed; needs SIM_SEEDS")
	}
	names := slices.Sorted(maps.Keys(events))
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		s := setup{members: []int{7, 4, 4, 5}[seed%4], network: sim.Config{Seed: seed}}
		s.network.Uneven = &sim.Uneven{MaxDelay: 40 * time.Millisecond, MinBandwidth: 10e6}
		runProduction(t, s, func(p *production) {
			for range 2 {
				p.survive(names[p.random.IntN(len(names))])
			}
		})
	})
}

func runProduction(t *testing.T, s setup, test func(*production)) {
	p := &production{writeTimes: map[string]*atomic.Int64{}, results: map[string]bool{}}
	s.checkpoints = productionPeriod
	s.configure = func(name string, config *Config) {
		p.writeTimes[name] = new(atomic.Int64)
		config.StateMachine = &counter{release: p.release, writeTime: p.writeTimes[name]}
	}
	simulate(t, s, func(c *cluster) {
		p.cluster, p.random = c, c.Rand("events")
		defer repeat(productionPause, p.command)()
		test(p)
	})
}

// repeat calls f with pauses, until stop is called.
func repeat(pause time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			f(ctx)
			time.Sleep(pause)
		}
	})
	return func() { cancel(); running.Wait() }
}

func (p *production) command(ctx context.Context) {
	start := time.Now()
	receipt, err := p.ann.Propose(ctx, []byte("x"))
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() == nil && (err != nil || p.results[string(receipt.Result)]) {
		p.T().Errorf("a command has the result %q and the error %v", receipt.Result, err)
	}
	p.results[string(receipt.Result)] = true
	p.longest = max(p.longest, time.Since(start))
}

// survive runs an event. Afterwards each node must complete a checkpoint, and report nothing.
func (p *production) survive(name string) {
	p.Logf("event: %s", name)
	events[name].run(p)
	decided, deadline := p.decided(), time.Now().Add(90*time.Second)
	for _, member := range p.names {
		for {
			s := p.nodes[member].Status()
			if s.Ready && s.Problem == "" && s.Warning == "" && s.Checkpoint > decided {
				break
			}
			p.True(time.Now().Before(deadline), "%s has not recovered from %q: %+v", member, name, s)
			time.Sleep(productionPause)
		}
	}
	for done := p.commands(); p.commands() == done; { // the running command belongs to this event
		p.True(time.Now().Before(deadline), "no command ends after %q", name)
		time.Sleep(productionPause)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.LessOrEqual(p.longest, events[name].limit, "the slowest command during %q", name)
	p.longest = 0
}

func (p *production) commands() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.results)
}

func (p *production) decided() (number uint64) {
	for _, n := range p.nodes {
		number = max(number, n.Status().Decided)
	}
	return number
}

func (p *production) anyMember() string { return p.names[p.random.IntN(len(p.names))] }

// visit returns a new client with a transport of its own.
func (p *production) visit(key string) *Client {
	p.visitors++
	client, err := Connect(p.Join(fmt.Sprint("visitor-", p.visitors)), groupOf(len(p.names)), keyOf(key))
	p.NoError(err)
	p.clients = append(p.clients, client)
	return client
}

// awaitReady also checks that Ready means that the node has the data.
func (p *production) awaitReady(name string) {
	p.ready(name)
	s := p.nodes[name].Status()
	p.LessOrEqual(p.decided(), s.Decided+productionPeriod, "%s is ready: %+v", name, s)
}

func (p *production) restartOneByOne() {
	for _, i := range p.random.Perm(len(p.names)) {
		p.crash(p.names[i])
		time.Sleep(time.Duration(p.random.Int64N(12e9) >> p.random.IntN(5)))
		p.start(p.names[i])
		p.awaitReady(p.names[i])
		time.Sleep(time.Duration(p.random.Int64N(3e9)))
	}
}

func (p *production) cutClientsFromPrimary() {
	const clients, commands = 4, 10
	primary, ctx := p.nodes["a"].Status().Primary, p.within(time.Minute)
	defer p.Heal()
	var callers sync.WaitGroup
	start := time.Now()
	for range clients {
		client := p.visit("ann")
		p.Cut(client.transport.Local(), primary)
		callers.Go(func() {
			for range commands {
				if _, err := client.Propose(ctx, nil); err != nil {
					p.T().Error(err)
				}
			}
		})
	}
	callers.Wait()
	// A command takes two batches of three messages, and three further messages, of 44 ms at most.
	p.Less(time.Since(start), 600*time.Millisecond+(commands+1)*9*44*time.Millisecond)
}

func (p *production) upgradeStateMachine() {
	_, err := p.visit("ann").Query(p.within(time.Minute), []byte("?"))
	p.NoError(err)
	p.release++
	p.restartOneByOne()
}

func (p *production) panicInQuery() {
	_, err := p.visit("ann").Query(p.within(time.Minute), nil)
	p.EqualError(err, "pbft: query: the StateMachine has panicked")
	time.Sleep(time.Second)
	p.Contains(p.nodes[p.anyMember()].Status().Warning, "index out of range")
}

func (p *production) withdrawKey() {
	p.group = groupOf(len(p.names))
	if !p.nodes["a"].signer.listed[publicKey(publicOf("bob"))] {
		p.restartOneByOne() // an earlier event has withdrawn the key
	}
	bob := p.visit("bob")
	defer repeat(time.Second, func(ctx context.Context) { bob.Propose(ctx, nil) })()
	delete(p.group.Clients, "bob")
	p.restartOneByOne()
}

func (p *production) writeSlowSnapshots() {
	const slow = productionPeriod*productionPause + 3*time.Second
	for _, writeTime := range p.writeTimes {
		writeTime.Store(int64(slow))
		defer writeTime.Store(0)
	}
	p.writeTimes[p.anyMember()].Store(p.random.Int64N(int64(slow - time.Second)))
	time.Sleep(4 * slow)
	for name, n := range p.nodes {
		s := n.Status()
		p.LessOrEqual(s.Decided-s.Checkpoint, uint64(2*productionPeriod), "%s: %+v", name, s)
	}
}

func (p *production) replaceDiskOfLargeState() {
	client, name := p.visit("ann"), p.anyMember()
	pad := func(size int) {
		_, err := client.Propose(p.within(time.Minute), fmt.Append(nil, "pad ", size))
		p.NoError(err)
	}
	pad(4 * pieceSize)
	time.Sleep(2 * productionPeriod * productionPause)
	for _, peer := range p.names {
		if peer != name {
			link := p.Link(peer, name)
			defer link.Set(link.Faults())
			link.Set(sim.Faults{Bandwidth: 50_000 << p.random.IntN(6)})
		}
	}
	p.replaceDisk(name)
	p.awaitReady(name)
	pad(0)
	p.awaitLinksTo(name)
}

// awaitLinksTo waits for an answer from each peer. A slow link may still be sending a piece that the
// node no longer needs, and would then be a second fault during the next event.
func (p *production) awaitLinksTo(name string) {
	n := p.nodes[name]
	for _, peer := range n.peers {
		_, err := n.call(p.within(time.Minute), peer, fetch{kind: fetchVote}, time.Minute)
		p.ErrorIs(err, errNoCheckpoint)
	}
}

func (p *production) isolateMember() {
	name := p.anyMember()
	others := slices.DeleteFunc(slices.Clone(p.names), func(other string) bool { return other == name })
	p.Partition([]string{name}, others)
	defer p.Heal()
	time.Sleep(20 * time.Second)
	p.Contains(p.nodes[name].Status().Problem, "no quorum")
	for _, other := range others {
		s := p.nodes[other].Status()
		p.Contains(s.Warning, fmt.Sprintf("%q does not answer", name))
		p.Empty(s.Problem)
	}
}

func (p *production) restartAll() {
	time.Sleep(time.Duration(p.random.Int64N(30e9)))
	p.crash(p.names...)
	time.Sleep(time.Second)
	p.start(p.names...)
}

func (p *production) stallMember() {
	name := p.anyMember()
	p.Pause(name)
	time.Sleep(time.Second + time.Duration(p.random.Int64N(1e9)))
	p.Resume(name)
}
