package kv

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// Tests of package raft in a simulated network. Clients send commands to all nodes, while
// messages are lost, repeated and reordered, the network is partitioned, nodes start late,
// crash and lose their disks, and the leader and the voters change. After a failure the
// test prints the seed, and the command that repeats the run.

// A keyValueStore is the state machine. It executes commands as keyModel expects.
type keyValueStore struct {
	mu     sync.Mutex
	values map[string]string // guarded by mu
}

func encodeCommand(key string, cmd command) []byte {
	return []byte(strings.Join([]string{key, cmd.name, cmd.value, cmd.ifEqual}, "\x00"))
}

func (s *keyValueStore) Apply(commands []raft.Command) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range commands {
		fields := strings.Split(string(commands[i].Data), "\x00")
		key, cmd := fields[0], command{name: fields[1], value: fields[2], ifEqual: fields[3]}
		reply, newValue := execute(s.values[key], cmd)
		s.values[key] = newValue
		commands[i].Result = []byte(reply)
	}
	return nil
}

func (s *keyValueStore) Snapshot() (func(io.Writer) error, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	values := maps.Clone(s.values)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(values) }, nil
}

func (s *keyValueStore) Restore(r io.Reader) error {
	values := map[string]string{}
	if err := json.NewDecoder(r).Decode(&values); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values = values
	return nil
}

func (s *keyValueStore) read(key string, cmd command) (reply string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	reply, _ = execute(s.values[key], cmd)
	return reply
}

// A runningNode is one node from its start until it crashes.
type runningNode struct {
	*raft.Node
	store *keyValueStore
}

// A simulation is one run with one seed.
type simulation struct {
	world          *sim.World
	config         simulationConfig
	alwaysSessions bool // all clients propose in sessions, not only every second one
	names          []string
	history        *history
	keys           *keySet
	clock          atomic.Int64 // orders calls and returns in the history; the simulated time can be the same for several
	random         *rand.Rand   // for the faults

	mu      sync.Mutex
	running map[string]*runningNode // guarded by mu
	disks   map[string]*raft.MemoryStorage
	starts  int
}

type simulationConfig struct {
	leases     bool          // read with raft.Config.LeaseReads
	staleReads bool          // read without Barrier
	faultTime  time.Duration // how long there are faults
}

const (
	simulatedKeys    = 6
	simulatedClients = 8
	simulatedTimeout = time.Second
	lateNode         = "e" // in a group of five, it starts for the first time during the faults
)

// simulate runs one seed and returns the history.
func simulate(t *testing.T, seed uint64, config simulationConfig) (h *history) {
	t.Helper()
	chance := []float64{0.01, 0.001, 0.05}[seed%3]
	faults := sim.Faults{Drop: chance, Reorder: chance}
	duplicate := seed/2%2 == 0
	if duplicate {
		// The network repeats requests, which a real transport never does. A node may then
		// forward a command to the leader twice, and only a session prevents that it is
		// executed twice.
		faults.Duplicate = chance
	}
	sim.Run(t, sim.Config{Seed: seed, Faults: faults}, func(w *sim.World) {
		s := &simulation{
			world: w, config: config, alwaysSessions: duplicate, names: []string{"a", "b", "c", "d", "e"}[:3+2*(seed%2)],
			history: newHistory(), keys: newKeySet(simulatedKeys), random: w.Rand("faults"),
			running: map[string]*runningNode{}, disks: map[string]*raft.MemoryStorage{},
		}
		h = s.history
		for _, name := range s.names {
			s.disks[name] = raft.NewMemoryStorage()
			if t := w.Join(name); name == lateNode {
				w.Crash(name)
			} else {
				s.start(t)
			}
		}
		ctx, cancel := context.WithCancel(w.T().Context())
		var clients sync.WaitGroup
		for id := range simulatedClients {
			clients.Go(func() { s.runClient(ctx, id) })
		}
		s.injectFaults()
		time.Sleep(5 * time.Second)
		cancel()
		clients.Wait()
		s.readAllKeys()
		for _, node := range s.running {
			require.NoError(w.T(), node.Close())
		}
	})
	return h
}

// start starts a node with the data on its disk.
func (s *simulation) start(t *sim.Transport) {
	name := t.Local()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.starts++
	store := &keyValueStore{values: map[string]string{}}
	node, err := raft.Start(raft.Config{
		Transport: t, Storage: s.disks[name], StateMachine: store, Voters: s.names,
		Heartbeat: 50 * time.Millisecond, Election: 300 * time.Millisecond, LeaseReads: s.config.leases,
		SnapshotEntries: 300, KeepEntries: 50, Seed: 1 + s.world.Rand(name, fmt.Sprint(s.starts)).Uint64()>>1,
	})
	if err != nil {
		s.world.T().Errorf("node %s does not start: %v", name, err)
		return
	}
	s.running[name] = &runningNode{node, store}
}

// crash ends a node. Its disk keeps what the node has saved until now, but nothing that the
// node saves while it closes.
func (s *simulation) crash(name string) {
	s.world.Crash(name)
	s.mu.Lock()
	node := s.running[name]
	delete(s.running, name)
	s.disks[name] = s.disks[name].Clone()
	s.mu.Unlock()
	require.NoError(s.world.T(), node.Close())
}

// injectFaults injects random faults for config.faultTime. Then it repairs the network and
// restarts all crashed nodes.
func (s *simulation) injectFaults() {
	crashed := map[string]bool{}
	if slices.Contains(s.names, lateNode) {
		crashed[lateNode] = true
	}
	for end := s.world.Elapsed() + s.config.faultTime; s.world.Elapsed() < end; {
		time.Sleep(time.Duration(100+s.random.IntN(900)) * time.Millisecond)
		name, other := s.randomName(), s.randomName()
		switch s.random.IntN(13) {
		case 0:
			s.world.Partition([]string{name}, slices.DeleteFunc(slices.Clone(s.names), func(n string) bool { return n == name }))
		case 1:
			if name != other {
				s.world.Cut(name, other)
			}
		case 2, 3:
			s.world.Heal()
		case 4:
			if len(crashed) < len(s.names)/2 && !crashed[name] {
				crashed[name] = true
				s.crash(name)
			}
		case 5:
			if names := slices.Sorted(maps.Keys(crashed)); len(names) > 0 {
				delete(crashed, names[0])
				s.world.Restart(names[0], s.start)
			}
		case 6:
			s.transferLeadership(other)
		case 7:
			if !crashed[name] {
				s.world.Pause(name)
				time.Sleep(time.Duration(s.random.IntN(1500)) * time.Millisecond)
				s.world.Resume(name)
			}
		case 8:
			s.reconfigure()
		case 9:
			s.isolateLeaderDuringTransfer(other)
		case 10:
			if len(crashed) == 0 && s.random.IntN(4) == 0 {
				s.restartAll()
			}
		case 11, 12:
			if len(crashed) == 0 {
				s.loseDisk(name)
			}
		}
	}
	s.world.Heal()
	for _, from := range s.names {
		for _, to := range s.names {
			if from != to {
				s.world.Link(from, to).Set(sim.Faults{})
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(crashed)) {
		s.world.Restart(name, s.start)
	}
}

func (s *simulation) randomName() string { return s.names[s.random.IntN(len(s.names))] }

// loseDisk restarts a node with an empty disk, if all nodes are ready. That is the
// condition of docs/raft-operations.md.
func (s *simulation) loseDisk(name string) {
	ctx, cancel := context.WithTimeout(s.world.T().Context(), 100*time.Millisecond)
	defer cancel()
	for _, node := range s.runningNodes() {
		if node.Ready(ctx) != nil {
			return
		}
	}
	s.world.T().Logf("node %s loses its disk", name)
	s.crash(name)
	s.mu.Lock()
	s.disks[name] = raft.NewMemoryStorage()
	s.mu.Unlock()
	s.world.Restart(name, s.start)
}

// restartAll crashes all nodes at the same time, and starts them again.
func (s *simulation) restartAll() {
	for _, name := range s.names {
		s.crash(name)
	}
	for _, name := range s.names {
		s.world.Restart(name, s.start)
	}
}

// transferLeadership tries to make a node the leader. Under faults this may fail.
func (s *simulation) transferLeadership(to string) {
	ctx, cancel := context.WithTimeout(s.world.T().Context(), 100*time.Millisecond)
	defer cancel()
	if nodes := s.runningNodes(); len(nodes) > 0 {
		_ = nodes[0].TransferLeadership(ctx, to)
	}
}

// isolateLeaderDuringTransfer transfers the leadership to another node, and blocks all
// messages to the old leader at the same time. So the old leader does not learn that there
// is a new one, and acts as the leader until it misses the replies of its followers.
func (s *simulation) isolateLeaderDuringTransfer(to string) {
	for _, node := range s.runningNodes() {
		status := node.Status()
		if status.Role != "leader" || status.Node == to {
			continue
		}
		ctx, cancel := context.WithTimeout(s.world.T().Context(), 50*time.Millisecond)
		var transfer sync.WaitGroup
		transfer.Go(func() { _ = node.TransferLeadership(ctx, to) }) // fails, because the node receives no reply
		time.Sleep(time.Duration(s.random.IntN(5000)) * time.Microsecond)
		for _, peer := range status.Peers {
			s.world.Cut(peer.Node, status.Node)
		}
		transfer.Wait()
		cancel()
	}
}

// reconfigure tries to make three random nodes the voters, and the others learners. Under
// faults this may fail.
func (s *simulation) reconfigure() {
	ctx, cancel := context.WithTimeout(s.world.T().Context(), time.Second)
	defer cancel()
	names := slices.Clone(s.names)
	s.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	if nodes := s.runningNodes(); len(nodes) > 0 {
		_ = nodes[0].Reconfigure(ctx, raft.Membership{Voters: names[:3], Learners: names[3:]})
	}
}

// runningNodes returns the nodes in the order of their names.
func (s *simulation) runningNodes() (nodes []*runningNode) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(s.running)) {
		nodes = append(nodes, s.running[name])
	}
	return nodes
}

// A proposeFunc is the method Propose of a raft.Node or of a raft.Session.
type proposeFunc func(ctx context.Context, data []byte) (result []byte, err error)

// runClient sends commands to random nodes until ctx ends.
func (s *simulation) runClient(ctx context.Context, id int) {
	random := s.world.Rand("client", fmt.Sprint(id))
	sessions := map[*runningNode]*raft.Session{}
	for commands := newGenerator(stringCommands, id, random, s.keys); ctx.Err() == nil; {
		time.Sleep(time.Duration(random.IntN(8000)) * time.Microsecond)
		nodes := s.runningNodes()
		if len(nodes) == 0 {
			continue
		}
		node := nodes[random.IntN(len(nodes))]
		propose := proposeFunc(node.Propose)
		if s.alwaysSessions || id%2 == 0 {
			session, err := s.session(sessions, node)
			if err != nil {
				continue
			}
			propose = session.Propose
		}
		commands.doNext(func(key string, cmd command) string { return s.do(id, node, propose, key, cmd) })
	}
}

// session returns the session of a client with a node. It opens one if there is none.
func (s *simulation) session(sessions map[*runningNode]*raft.Session, node *runningNode) (*raft.Session, error) {
	if session := sessions[node]; session != nil {
		return session, nil
	}
	ctx, cancel := context.WithTimeout(s.world.T().Context(), simulatedTimeout)
	defer cancel()
	session, err := node.NewSession(ctx)
	if err == nil {
		sessions[node] = session
	}
	return session, err
}

// do is like history.do, for a node of the simulation.
func (s *simulation) do(clientID int, node *runningNode, propose proposeFunc, key string, cmd command) string {
	ctx, cancel := context.WithTimeout(s.world.T().Context(), simulatedTimeout)
	defer cancel()
	started := s.world.Elapsed()
	op := porcupine.Operation{ClientId: clientID, Input: cmd, Call: s.clock.Add(1)}
	reply, err := "", error(nil)
	if cmd.isRead() {
		if !s.config.staleReads {
			err = node.Barrier(ctx)
		}
		reply = node.store.read(key, cmd)
	} else {
		var result []byte
		result, err = propose(ctx, encodeCommand(key, cmd))
		reply = string(result)
	}
	op.Output, op.Return = reply, s.clock.Add(1)
	if took := s.world.Elapsed() - started; took > simulatedTimeout {
		s.world.T().Errorf("%v took %v, longer than the timeout of its context, %v", cmd, took, simulatedTimeout)
	}
	switch {
	case err == nil:
	case cmd.isRead(), errors.Is(err, raft.ErrDropped):
		// ErrDropped promises that the command is never executed. If it is, the history
		// is not linearizable.
		return ""
	default:
		op.Output, op.Return = unknownOutcome, math.MaxInt64
	}
	s.history.add(key, op)
	return op.Output.(string)
}

// readAllKeys reads every key from every node. It runs after all faults are repaired, so
// every read must succeed.
func (s *simulation) readAllKeys() {
	for _, node := range s.runningNodes() {
		for i := range s.keys.created {
			if s.do(simulatedClients, node, nil, fmt.Sprint("key ", i), command{name: "GET"}) == "" {
				s.world.T().Errorf("a read fails although there are no faults any more: %+v", node.Status())
				return
			}
		}
	}
}

func testSimulation(t *testing.T, leases bool) {
	sum := 0
	sim.Seeds(t, 10, func(t *testing.T, seed uint64) {
		h := simulate(t, seed, simulationConfig{leases: leases, faultTime: 25 * time.Second})
		total, unknown := h.count()
		require.Greater(t, total, 1000, "too few commands")
		sum += total
		for key, operations := range h.byKey {
			requireLinearizable(t, keyModel(), key, operations)
		}
		t.Logf("%d commands on %d keys, %d with unknown outcome", total, len(h.byKey), unknown)
	})
	t.Logf("%d commands", sum)
}

// Read index is section 6.4 of Ongaro's dissertation.
func TestSimulatedReadIndexIsLinearizable(t *testing.T) { testSimulation(t, false) }

func TestSimulatedLeaseReadsAreLinearizable(t *testing.T) { testSimulation(t, true) }

// Without Barrier, reads are stale. This shows that the other simulations would find them.
func TestSimulatedStaleReadsAreDetected(t *testing.T) {
	h := simulate(t, 1, simulationConfig{staleReads: true, faultTime: 5 * time.Second})
	notLinearizable := 0
	for _, operations := range h.byKey {
		if !porcupine.CheckOperations(keyModel(), operations) {
			notLinearizable++
		}
	}
	require.Positive(t, notLinearizable, "all %d keys are linearizable", len(h.byKey))
}
