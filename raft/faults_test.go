package raft_test

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A slowStorage is a MemoryStorage with delays and errors.
type slowStorage struct {
	*raft.MemoryStorage
	mu     sync.Mutex
	rand   *rand.Rand
	delay  time.Duration // the largest delay
	err    error         // for the next Save
	synced int
}

func (d *slowStorage) Save(b raft.Batch) error {
	d.mu.Lock()
	err, delay := d.err, time.Duration(0)
	if d.delay > 0 {
		delay = time.Duration(d.rand.Int64N(int64(d.delay)))
	}
	d.synced++
	d.mu.Unlock()
	if delay > 0 {
		time.Sleep(delay)
	}
	switch err {
	case nil:
		return d.MemoryStorage.Save(b)
	case errGoexit:
		runtime.Goexit()
	}
	return err
}

func (d *slowStorage) failWith(err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.err = err
}

// A simulatedGroup is a group in a simulated network.
type simulatedGroup struct {
	*sim.World
	config raft.Config
	delay  time.Duration         // the largest delay of Save
	mu     sync.Mutex            // must not be held while waiting, or the simulated time stops
	nodes  map[string]*raft.Node // the test itself may read it without mu
	states map[string]*recorder
	disks  map[string]*slowStorage
}

func simulate(t *testing.T, config sim.Config, group raft.Config, f func(t *testing.T, s *simulatedGroup)) {
	t.Helper()
	sim.Run(t, config, func(w *sim.World) {
		s := &simulatedGroup{
			World: w, config: group,
			nodes: map[string]*raft.Node{}, states: map[string]*recorder{}, disks: map[string]*slowStorage{},
		}
		s.config.Seed = config.Seed + 1
		defer func() {
			for _, n := range s.nodes {
				_ = n.Close() // always nil
			}
		}()
		f(w.T(), s)
	})
}

// start starts nodes for the first time.
func (s *simulatedGroup) start(names ...string) {
	for _, name := range names {
		s.disks[name] = &slowStorage{MemoryStorage: raft.NewMemoryStorage(), rand: s.Rand("disk", name), delay: s.delay}
		s.startOn(s.Join(name))
	}
}

func (s *simulatedGroup) startOn(t *sim.Transport) {
	name := t.Local()
	config := s.config
	config.Transport, config.Storage = t, s.disks[name]
	state := &recorder{}
	config.StateMachine = state
	n, err := raft.Start(config)
	require.NoError(s.T(), err)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nodes[name], s.states[name] = n, state
}

// node returns the present node with a name. Other goroutines than the test use it.
func (s *simulatedGroup) node(name string) *raft.Node {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.nodes[name]
}

// crash stops a node without closing it properly. Everything that was not saved is lost.
func (s *simulatedGroup) crash(name string) {
	s.Crash(name)
	saved := s.disks[name].Clone()
	require.NoError(s.T(), s.nodes[name].Close())
	s.disks[name] = &slowStorage{MemoryStorage: saved, rand: s.Rand("disk", name, fmt.Sprint(s.Elapsed())), delay: s.delay}
}

func (s *simulatedGroup) restart(name string) { s.Restart(name, s.startOn) }

// pass lets simulated time pass.
func (s *simulatedGroup) pass(d time.Duration) { time.Sleep(d) }

// leader waits until there is a leader, and returns the one with the highest term.
func (s *simulatedGroup) leader() *raft.Node {
	s.T().Helper()
	for range 1000 {
		var best raft.Status
		for _, n := range s.nodes {
			if st := n.Status(); st.Role == "leader" && st.Term > best.Term {
				best = st
			}
		}
		if best.Node != "" {
			return s.nodes[best.Node]
		}
		time.Sleep(100 * time.Millisecond)
	}
	s.T().Fatal("no leader")
	return nil
}

// waitForAll ends all faults, and waits until all nodes have applied the same commands.
// It returns the commands.
func (s *simulatedGroup) waitForAll() []string {
	s.T().Helper()
	s.Heal()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	names := slices.Sorted(maps.Keys(s.nodes))
	for _, name := range names {
		n := s.nodes[name]
		require.NoError(s.T(), n.Barrier(ctx), "%+v", n.Status())
	}
	for !s.allApplied() { // commands without callers may still be applied
		require.NoError(s.T(), ctx.Err(), "the nodes still have entries to apply")
		time.Sleep(10 * time.Millisecond)
	}
	var first []string
	for _, name := range names {
		all := s.states[name].applied()
		if first == nil {
			first = all
		}
		require.Equal(s.T(), first, all, name)
	}
	return first
}

// allApplied reports whether all nodes have applied the whole log.
func (s *simulatedGroup) allApplied() bool {
	var last uint64
	for _, n := range s.nodes {
		status := n.Status()
		last = max(last, status.Last)
	}
	for _, n := range s.nodes {
		if n.Status().Applied != last {
			return false
		}
	}
	return true
}

// A proposal is a command and the result that its caller got.
type proposal struct {
	command string
	session bool
	result  []byte
	err     error
}

// checkHistory compares the results of all callers with the commands that were applied.
func checkHistory(t *testing.T, attempts []proposal, applied []string) {
	t.Helper()
	count, place := map[string]int{}, map[string]int{}
	for i, c := range applied {
		count[c]++
		place[c] = i
	}
	for _, a := range attempts {
		switch n := count[a.command]; {
		case n > 1:
			t.Errorf("%q (session %v, error %v) was applied %d times", a.command, a.session, a.err, n)
		case a.err == nil && n != 1:
			t.Errorf("%q was acknowledged, but not applied", a.command)
		case a.err == nil && binary.BigEndian.Uint64(a.result) != uint64(place[a.command]):
			t.Errorf("%q was applied as number %d, but its result is %x", a.command, place[a.command], a.result)
		case errors.Is(a.err, raft.ErrDropped) && n != 0, errors.Is(a.err, raft.ErrSessionExpired) && !errors.Is(a.err, raft.ErrUncertain) && n != 0:
			t.Errorf("%q was applied after %v", a.command, a.err)
		case errors.Is(a.err, raft.ErrDropped) == errors.Is(a.err, raft.ErrUncertain) && a.err != nil && !errors.Is(a.err, raft.ErrSessionExpired):
			t.Errorf("%q: the error must match one of ErrDropped and ErrUncertain: %v", a.command, a.err)
		}
	}
}

// TestOutcomesUnderFaults proposes commands on all nodes, with faults of the network and
// the nodes. At the end, all results of Propose must be true, also if a context has ended with the
// outcome of another command.
func TestOutcomesUnderFaults(t *testing.T) {
	causes := []error{nil, raft.ErrDropped, raft.ErrUncertain, raft.ErrResultDropped, raft.ErrSessionExpired}
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		config := sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.02, Duplicate: 0.02, Reorder: 0.02}}
		group := raft.Config{Voters: abc, SnapshotEntries: 40, KeepEntries: 10}
		simulate(t, config, group, func(t *testing.T, s *simulatedGroup) {
			if seed%2 == 0 {
				s.delay = 10 * time.Millisecond
			}
			s.start(abc...)
			var mu sync.Mutex
			var attempts []proposal
			var clients sync.WaitGroup
			stop := make(chan struct{})
			for i := range 6 {
				name := abc[i%3]
				rnd := s.Rand("client", fmt.Sprint(i))
				clients.Go(func() {
					var session *raft.Session
					of := s.node(name)
					for k := 0; ; k++ {
						select {
						case <-stop:
							return
						case <-time.After(time.Duration(rnd.Int64N(int64(200 * time.Millisecond)))):
						}
						n := s.node(name)
						limit := time.Duration(rnd.Int64N(int64(5 * time.Second)))
						ctx, cancel := context.WithTimeoutCause(context.Background(), limit, causes[k%len(causes)])
						a := proposal{command: fmt.Sprintf("%d-%d", i, k), session: i >= 3}
						switch {
						case !a.session:
							a.result, a.err = n.Propose(ctx, []byte(a.command))
						case session == nil || n != of:
							session, _ = n.NewSession(ctx)
							of = n
							a.err = raft.ErrDropped
						default:
							a.result, a.err = session.Propose(ctx, []byte(a.command))
						}
						cancel()
						mu.Lock()
						attempts = append(attempts, a)
						mu.Unlock()
					}
				})
			}
			rnd := s.Rand("faults")
			for range 20 {
				time.Sleep(time.Duration(rnd.Int64N(int64(4 * time.Second))))
				victim := abc[rnd.IntN(3)]
				others := slices.DeleteFunc(slices.Clone(abc), func(n string) bool { return n == victim })
				switch rnd.IntN(4) {
				case 0:
					s.Partition([]string{victim}, others)
				case 1:
					s.Cut(victim, others[rnd.IntN(2)])
				case 2:
					s.Heal()
				case 3:
					s.crash(victim)
					time.Sleep(time.Duration(rnd.Int64N(int64(3 * time.Second))))
					s.restart(victim)
				}
			}
			s.Heal()
			time.Sleep(8 * time.Second) // the faults of some seeds never leave a majority
			close(stop)
			clients.Wait()
			applied := s.waitForAll()
			mu.Lock()
			defer mu.Unlock()
			checkHistory(t, attempts, applied)
			good := 0
			for _, a := range attempts {
				if a.err == nil {
					good++
				}
			}
			require.Greater(t, good, 50, "of %d commands", len(attempts))
		})
	})
}

// The same seed leads to the same messages.
func TestSimulatedGroupIsReproducible(t *testing.T) {
	run := func() (hash uint64) {
		config := sim.Config{Seed: 7, Faults: sim.Faults{Drop: 0.05}}
		simulate(t, config, frequentSnapshots, func(t *testing.T, s *simulatedGroup) {
			s.start(abc...)
			ctx, cancel := timeout(s, time.Hour)
			defer cancel()
			for i := range 60 {
				_, _ = s.nodes[abc[i%3]].Propose(ctx, fmt.Append(nil, i)) // it may be uncertain
				if i%20 == 0 {
					s.crash(abc[i/20])
					s.pass(2 * time.Second)
					s.restart(abc[i/20])
				}
			}
			s.waitForAll()
			hash = s.Hash()
		})
		return hash
	}
	require.Equal(t, run(), run())
}
