package lease

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// testTTL is the TTL with which all simulations begin.
const testTTL = 10 * time.Second

var group = []string{"a", "b", "c"}

// A world is a simulated network with a group of three nodes, and with processes that use
// its leases.
type world struct {
	*sim.World
	clock     func(now func() moment) func() moment                        // of processes outside of the group
	wrap      func(node string, t transport.Transport) transport.Transport // for processes outside of the group
	diskDelay time.Duration                                                // the longest
	ttl       time.Duration                                                // of the nodes that start next
	voters    []string                                                     // of the nodes that start next

	notReady sync.Map // the names of the nodes of the group whose Config.CheckReady fails

	mu     sync.Mutex
	disks  map[string]*disk   // guarded by mu
	stops  map[string]func()  // guarded by mu
	leases map[string]*Leases // of running nodes; guarded by mu
}

// A disk needs time to save.
type disk struct {
	*raft.MemoryStorage
	mu    sync.Mutex
	rand  *rand.Rand    // guarded by mu
	delay time.Duration // the longest
}

func (d *disk) Save(b raft.Batch) error {
	if d.delay > 0 {
		d.mu.Lock()
		delay := time.Duration(d.rand.Int64N(int64(d.delay)))
		d.mu.Unlock()
		time.Sleep(delay)
	}
	return d.MemoryStorage.Save(b)
}

// simulate calls f with a group that is running.
func simulate(t *testing.T, config sim.Config, f func(t *testing.T, w *world)) {
	t.Helper()
	sim.Run(t, config, func(s *sim.World) {
		w := newWorld(s)
		for _, name := range group {
			w.start(s.Join(name))
		}
		defer w.stopAll()
		f(s.T(), w)
	})
}

// simulateOldGroup is like simulate, for a group that v0.18.0 has founded. That has format 1, and no offset.
func simulateOldGroup(t *testing.T, config sim.Config, f func(t *testing.T, w *world)) {
	t.Helper()
	sim.Run(t, config, func(s *sim.World) {
		w := newWorld(s)
		for _, t := range w.foundOldGroup() {
			w.start(t)
		}
		defer w.stopAll()
		f(s.T(), w)
	})
}

// foundOldGroup gives the nodes of the group a log with an epoch of format 1.
func (w *world) foundOldGroup() (transports []*sim.Transport) {
	var nodes []*raft.Node
	for _, name := range group {
		t := w.Join(name)
		w.disks[name] = &disk{MemoryStorage: raft.NewMemoryStorage(), rand: w.Rand("disk", name), delay: w.diskDelay}
		node, err := raft.Start(raft.Config{
			Transport: t, Group: groupName, Storage: w.disks[name], Voters: group, StateMachine: &member{state: newState()},
		})
		require.NoError(w.T(), err)
		defer node.Close()
		transports, nodes = append(transports, t), append(nodes, node)
	}
	for { // the network may lose an attempt
		ctx, cancel := context.WithTimeout(background, testTTL)
		_, err := nodes[0].Propose(ctx, (&command{kind: beginEpoch}).append(nil))
		cancel()
		if err == nil {
			return transports
		}
	}
}

func newWorld(s *sim.World) *world {
	return &world{
		World: s, ttl: testTTL, voters: group, clock: func(now func() moment) func() moment { return now },
		wrap:  func(_ string, t transport.Transport) transport.Transport { return t },
		disks: map[string]*disk{}, stops: map[string]func(){}, leases: map[string]*Leases{},
	}
}

// start starts a node of the group, or a process outside of it.
func (w *world) start(t *sim.Transport) {
	name := t.Local()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(group, name) {
		l, err := Connect(w.wrap(name, t), group...)
		require.NoError(w.T(), err)
		l.now = w.clock(l.now)
		w.leases[name], w.stops[name] = l, func() { _ = l.Close() }
		return
	}
	if w.disks[name] == nil {
		w.disks[name] = &disk{MemoryStorage: raft.NewMemoryStorage(), rand: w.Rand("disk", name), delay: w.diskDelay}
	}
	host, err := raft.NewHost(raft.HostConfig{Transport: t})
	require.NoError(w.T(), err)
	checkReady := func(context.Context) error {
		if _, fails := w.notReady.Load(name); fails {
			return errors.New("its database is down")
		}
		return nil
	}
	l, err := Start(host, Config{Storage: w.disks[name], Voters: w.voters, TTL: w.ttl, CheckReady: checkReady})
	require.NoError(w.T(), err)
	w.leases[name], w.stops[name] = l, func() { _ = l.Close(); _ = host.Close() }
}

// connect starts a process outside of the group.
func (w *world) connect(name string) *Leases {
	w.start(w.Join(name))
	return w.of(name)
}

func (w *world) of(name string) *Leases {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.leases[name]
}

// crash stops a process without a farewell. What a node of the group has saved is kept.
func (w *world) crash(name string) {
	w.Crash(name)
	w.mu.Lock()
	stop := w.stops[name]
	delete(w.leases, name)
	delete(w.stops, name)
	if w.disks[name] != nil {
		w.disks[name] = &disk{MemoryStorage: w.disks[name].Clone(), rand: w.Rand("disk", name, fmt.Sprint(w.Elapsed())), delay: w.diskDelay}
	}
	w.mu.Unlock()
	stop()
}

func (w *world) stopAll() {
	w.mu.Lock()
	stops := w.stops
	w.stops = map[string]func(){}
	w.mu.Unlock()
	var all sync.WaitGroup
	for _, stop := range stops {
		all.Go(stop)
	}
	all.Wait()
}

// leader waits until the group has a leader whose timers run, and returns it.
func (w *world) leader() string {
	for {
		for _, name := range group {
			if l := w.of(name); l != nil {
				l.member.mu.Lock()
				leads := l.member.leads()
				l.member.mu.Unlock()
				if leads && l.Node().Status().Role == raft.Leader {
					return name
				}
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// without returns the nodes of the group except for one.
func without(name string) []string {
	return slices.DeleteFunc(slices.Clone(group), func(n string) bool { return n == name })
}

func (w *world) acquire(l *Leases, name string) *Lease {
	w.T().Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	context.AfterFunc(w.T().Context(), cancel)
	held, err := l.Acquire(ctx, name)
	require.NoError(w.T(), err)
	return held
}
