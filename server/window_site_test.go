package server_test

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// A tally counts how often each command was applied. A command begins with its number, which is also its result.
type tally struct {
	pause atomic.Int64 // of the next Apply
	each  atomic.Int64 // the time of Apply for each command

	mu      sync.Mutex
	applied map[uint64]int
}

func (m *tally) Apply(commands []raft.Command) error {
	time.Sleep(time.Duration(m.pause.Swap(0) + m.each.Load()*int64(len(commands))))
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, c := range commands {
		number := binary.LittleEndian.Uint64(c.Data)
		m.applied[number]++
		commands[i].Result = binary.LittleEndian.AppendUint64(nil, number)
	}
	return nil
}

func (m *tally) Snapshot() (func(io.Writer) error, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	data, err := json.Marshal(m.applied)
	return func(w io.Writer) error { _, err := w.Write(data); return err }, err
}

func (m *tally) Restore(r io.Reader) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.applied)
	return json.NewDecoder(r).Decode(&m.applied)
}

func (m *tally) count(number uint64) int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.applied[number]
}

func (m *tally) commands() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.applied)
}

// windowRoundTrip is that between two nodes of a windowSite.
const windowRoundTrip = 30 * time.Millisecond

// A windowSite has the servers a, b and c with one value of MaxInFlight.
type windowSite struct {
	*site
	states  map[string]*tally
	numbers atomic.Uint64
}

// simulateWindow calls f when a leads, and each node has opened its first session.
func simulateWindow(t *testing.T, seed uint64, maxInFlight int, f func(t *testing.T, s *windowSite)) {
	sim.Run(t, sim.Config{Seed: seed, Faults: sim.Faults{Delay: sim.Constant(windowRoundTrip / 2)}}, func(w *sim.World) {
		t := w.T()
		s := &windowSite{states: map[string]*tally{}, site: &site{
			World: w, voters: []string{"a", "b", "c"}, maxInFlight: maxInFlight,
			machines: map[string]*sim.Transport{}, servers: map[string]*server.Server{},
		}}
		s.newState = func(name string) raft.StateMachine { return s.states[name] }
		for _, name := range s.voters {
			s.machines[name] = w.Join(name)
			s.states[name] = &tally{applied: map[uint64]int{}}
		}
		w.SetDNS("nodes", s.voters...)
		defer s.stopAll()
		for _, name := range s.voters {
			s.start(name)
		}
		s.startNewCluster("a")
		s.requireReady(s.voters...)
		require.NoError(t, s.servers["a"].Node.TransferLeadership(s.within(time.Minute), "a"))
		for _, name := range s.voters {
			requireSuccess(t, s.burst(name, 1, time.Minute))
		}
		f(t, s)
	})
}

// An outcome is that of one call of Propose.
type outcome struct {
	number uint64
	began  time.Time
	took   time.Duration
	err    error
}

func (o outcome) ended() time.Time { return o.began.Add(o.took) }

// A load is a number of calls on one node. They begin in steps, which are 10 ms apart.
type load struct {
	node    string
	calls   int // in each step
	steps   int // default 1
	size    int // of a command; at least 8
	timeout time.Duration
}

// begin starts the calls. The function that it returns waits for their outcomes.
func (s *windowSite) begin(l load) (wait func() []outcome) {
	node := s.servers[l.node]
	outcomes := make([]outcome, l.calls*max(1, l.steps))
	var callers sync.WaitGroup
	callers.Go(func() {
		for i := range outcomes {
			if i > 0 && i%l.calls == 0 {
				time.Sleep(10 * time.Millisecond)
			}
			callers.Go(func() { outcomes[i] = s.propose(node, l) })
		}
	})
	return func() []outcome {
		callers.Wait()
		return outcomes
	}
}

// offer runs several loads side by side, and waits for them.
func (s *windowSite) offer(loads ...load) (outcomes []outcome) {
	var waits []func() []outcome
	for _, l := range loads {
		waits = append(waits, s.begin(l))
	}
	for _, wait := range waits {
		outcomes = append(outcomes, wait()...)
	}
	return outcomes
}

// slowApply sets the time of Apply for each command on some nodes.
func (s *windowSite) slowApply(each time.Duration, names ...string) {
	for _, name := range names {
		s.states[name].each.Store(int64(each))
	}
}

// burst makes all calls at the same moment, and waits for them.
func (s *windowSite) burst(node string, calls int, timeout time.Duration) []outcome {
	return s.begin(load{node: node, calls: calls, timeout: timeout})()
}

func (s *windowSite) propose(node *server.Server, l load) outcome {
	ctx, cancel := context.WithTimeout(context.Background(), l.timeout)
	defer cancel()
	number := s.numbers.Add(1)
	command := make([]byte, max(8, l.size))
	binary.LittleEndian.PutUint64(command, number)
	began := time.Now()
	result, err := node.Propose(ctx, command)
	if err == nil {
		assert.Equal(s.T(), command[:8], result)
	}
	return outcome{number, began, time.Since(began), err}
}

// evictSessions opens so many sessions on a node that all earlier ones expire.
func (s *windowSite) evictSessions(name string) { s.openSessions(name, raft.MaxSessions) }

func (s *windowSite) openSessions(name string, n int) {
	node := s.servers[name].Node
	var openers sync.WaitGroup
	for range n {
		openers.Go(func() {
			_, err := node.NewSession(context.Background())
			assert.NoError(s.T(), err)
		})
	}
	openers.Wait()
}

// entries returns the length of the log of a node.
func (s *windowSite) entries(name string) int { return int(s.servers[name].Node.Status().Last) }

// otherEntries returns how many entries of a node have not added a command to its state. They open sessions,
// repeat commands, or begin terms.
func (s *windowSite) otherEntries(name string) int {
	require.NoError(s.T(), s.servers[name].Node.Barrier(s.within(time.Minute)))
	return s.entries(name) - s.states[name].commands()
}

// requireTrueAnswers compares each outcome with the states of some nodes.
func (s *windowSite) requireTrueAnswers(outcomes []outcome, names ...string) {
	t := s.T()
	t.Helper()
	for _, name := range names {
		require.NoError(t, s.servers[name].Node.Barrier(s.within(time.Minute)))
		for _, o := range outcomes {
			applied := s.states[name].count(o.number)
			switch {
			case o.err == nil:
				require.Equal(t, 1, applied, "on %s, after a success", name)
			case errors.Is(o.err, raft.ErrDropped):
				require.NotErrorIs(t, o.err, raft.ErrUncertain)
				require.Zero(t, applied, "on %s, after %v", name, o.err)
			default:
				require.ErrorIs(t, o.err, raft.ErrUncertain)
				require.LessOrEqual(t, applied, 1, "on %s, after %v", name, o.err)
			}
		}
	}
}

func requireSuccess(t *testing.T, outcomes []outcome) {
	t.Helper()
	for _, o := range outcomes {
		require.NoError(t, o.err)
	}
}

// countErrors returns how many outcomes match an error. With nil, it counts the successes.
func countErrors(outcomes []outcome, target error) (n int) {
	for _, o := range outcomes {
		if errors.Is(o.err, target) {
			n++
		}
	}
	return n
}

func slowest(outcomes []outcome) (took time.Duration) {
	for _, o := range outcomes {
		took = max(took, o.took)
	}
	return took
}
