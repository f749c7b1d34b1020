package ageing

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/testkit/agetest"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport"
)

const leaseCommand = 30 // bytes

// A counter is a state machine whose result is the number of its commands.
type counter struct{ atomic.Uint64 }

func (c *counter) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = fmt.Append(nil, c.Add(1))
	}
	return nil
}

func (c *counter) Snapshot() (func(io.Writer) error, error) {
	n := c.Load()
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, n) }, nil
}

func (c *counter) Restore(r io.Reader) error {
	var n uint64
	err := binary.Read(r, binary.BigEndian, &n)
	c.Store(n)
	return err
}

// A sequence proposes commands to a counter, and checks that each is applied once.
type sequence struct{ proposed int }

func (s *sequence) propose(ctx context.Context, n int, propose func(context.Context, []byte) ([]byte, error)) error {
	for range n {
		result, err := propose(ctx, make([]byte, 200))
		if err != nil {
			return err
		}
		s.proposed++
		if err := expect("the result", string(result), fmt.Sprint(s.proposed)); err != nil {
			return err
		}
	}
	return nil
}

func raftConfig(t transport.Transport, storage raft.Storage, voters []string) raft.Config {
	return raft.Config{
		Transport: t, Storage: storage, StateMachine: new(counter), Voters: voters, JoinIfNotVoter: true,
		SnapshotEntries: 32, KeepEntries: 8, Logger: quiet,
	}
}

// raftReplacements replaces a voter by a node with a new name and an empty disk.
func raftReplacements(w *world) agetest.System {
	const segmentSize = 64 << 10
	dir, logs := w.TempDir(), map[string]*wal.Log{}
	w.Cleanup(func() {
		for _, log := range logs {
			check(log.Close())
		}
	})
	first := naming(newName).after(1)
	f := newFleet(w, admin.Raft, func(t transport.Transport) *raft.Node {
		logs[t.Local()] = must(wal.Open(filepath.Join(dir, t.Local()), wal.Config{SegmentSize: segmentSize}))
		return must(raft.Start(raftConfig(t, logs[t.Local()], first)))
	})
	f.start(first...)
	check(f.nodes[first[2]].Ready(w.Context()))
	var commands sequence
	cycle := agetest.Cycle{Disk: 2 * segmentSize}
	return agetest.System{Grows: raftCaller, Dir: dir, Cycle: cycle, Status: f.status, Settle: sleep(time.Minute), Event: func(i int) error {
		leaving, staying, joining := newName(i-1), f.nodes["a"], newName(i+1)
		f.start(joining)
		if err := errors.Join(staying.AddVoter(w.Context(), joining), staying.Remove(w.Context(), leaving)); err != nil {
			return err
		}
		time.Sleep(3 * time.Second)
		f.stop(leaving)
		check(logs[leaving].Close())
		delete(logs, leaving)
		check(os.RemoveAll(filepath.Join(dir, leaving)))
		return commands.propose(w.Context(), 2, f.nodes[joining].Propose)
	}}
}

func startRaft(w *world) *fleet[*raft.Node] {
	f := newFleet(w, admin.Raft, func(t transport.Transport) *raft.Node {
		return must(raft.Start(raftConfig(t, raft.NewMemoryStorage(), abc)))
	})
	f.start(abc...)
	time.Sleep(time.Minute)
	return f
}

// fillBuffers proposes commands until the buffers of the log have their full size.
func fillBuffers(ctx context.Context, node *raft.Node) (commands sequence) {
	check(commands.propose(ctx, 2500, node.Propose))
	return commands
}

// afterManyCallers runs as many events as a leader remembers callers, so that their memory no longer grows.
func afterManyCallers(system agetest.System) agetest.System {
	const callers = 256
	event := system.Event
	for i := range callers {
		check(event(i))
	}
	system.Event = func(i int) error { return event(callers + i) }
	return system
}

// raftClients lets a client with a new name open a session, and propose a command.
func raftClients(w *world) agetest.System {
	f := startRaft(w)
	commands := fillBuffers(w.Context(), f.nodes["a"])
	return afterManyCallers(agetest.System{Grows: raftSession.Times(3), Status: f.status, Event: func(i int) error {
		t := w.join(newName(i))
		defer t.Close()
		session, err := must(raft.Connect(t, abc...)).NewSession(w.Context())
		if err != nil {
			return err
		}
		return commands.propose(w.Context(), 1, session.Propose)
	}})
}

func raftHungFollower(w *world) agetest.System {
	f := startRaft(w)
	commands := fillBuffers(w.Context(), f.nodes["a"])
	w.hung.Store("c")
	time.Sleep(time.Minute)
	return agetest.System{
		Status: f.status,
		Event: func(int) error {
			time.Sleep(200 * time.Millisecond)
			return commands.propose(w.Context(), 4, f.nodes["a"].Propose)
		},
		Recover: func() error {
			w.hung.Store("")
			time.Sleep(time.Minute)
			return commands.propose(w.Context(), 1, f.nodes["c"].Propose)
		},
	}
}

// leaseLocks lets a client with a new name take and release a lock with a new name.
func leaseLocks(w *world) agetest.System {
	hosts := newFleet(w, admin.RaftHost, func(t transport.Transport) *raft.Host { return must(raft.NewHost(raft.HostConfig{Transport: t})) })
	hosts.start(abc...)
	var parts []admin.Part
	for name, host := range hosts.nodes {
		voter := must(lease.Start(host, lease.Config{Voters: abc, Storage: raft.NewMemoryStorage(), Logger: quiet}))
		w.Cleanup(func() { check(voter.Close()) })
		parts = append(parts, admin.Leases(name, voter))
	}
	clients := newFleet(w, admin.Leases, func(t transport.Transport) *lease.Leases { return must(lease.Connect(t, abc...)) })
	time.Sleep(time.Minute)
	var fence lease.Guard
	const entries = 4    // the session and the lock each begin and end
	const inStorage = 32 // the bytes of each entry in a MemoryStorage
	return afterManyCallers(agetest.System{
		Grows:  raftEntry(leaseCommand + inStorage).Times(3 * entries),
		Status: func() []http.Handler { return statusOf(parts...) },
		Settle: sleep(time.Minute),
		Event: func(i int) error {
			clients.start(newName(i))
			defer clients.stop(newName(i))
			lock, err := clients.nodes[newName(i)].TryAcquire(w.Context(), fmt.Sprint("order/", i))
			if err != nil {
				return err
			}
			defer lock.Release()
			return fence.Check(lock.Token())
		},
	})
}

var abcd = []string{"a", "b", "c", "d"}

func startPBFT(w *world) *fleet[*pbft.Node] {
	group := pbft.Group{Name: "ledger", Members: map[string]ed25519.PublicKey{}}
	keys, storages := map[string]ed25519.PrivateKey{}, map[string]raft.Storage{}
	for _, name := range abcd {
		group.Members[name], keys[name], _ = ed25519.GenerateKey(nil)
		storages[name] = raft.NewMemoryStorage()
	}
	f := newFleet(w, admin.PBFT, func(t transport.Transport) *pbft.Node {
		return must(pbft.Start(pbft.Config{
			Group: group, Key: keys[t.Local()], Transport: t, Storage: storages[t.Local()], StateMachine: new(counter), CheckpointBatches: 4,
		}))
	})
	f.start(abcd...)
	time.Sleep(time.Minute)
	return f
}

func proposeTo(node *pbft.Node) func(context.Context, []byte) ([]byte, error) {
	return func(ctx context.Context, command []byte) ([]byte, error) {
		receipt, err := node.Propose(ctx, command)
		return receipt.Result, err
	}
}

// pbftDeploys restarts one member after the other, except a. Each start opens a session.
func pbftDeploys(w *world) agetest.System {
	f := startPBFT(w)
	var commands sequence
	return agetest.System{
		Grows:  pbftSession.Times(4),
		Status: f.status,
		Settle: sleep(time.Minute),
		Event: func(i int) error {
			name := abcd[1+i%3]
			f.stop(name)
			f.start(name)
			time.Sleep(time.Second)
			return commands.propose(w.Context(), 1, proposeTo(f.nodes[name]))
		},
	}
}

func pbftHungMember(w *world) agetest.System {
	f := startPBFT(w)
	w.hung.Store("d")
	var commands sequence
	return agetest.System{
		Status: f.status,
		Event: func(int) error {
			time.Sleep(time.Second)
			return commands.propose(w.Context(), 1, proposeTo(f.nodes["a"]))
		},
		Recover: func() error {
			w.hung.Store("")
			time.Sleep(time.Minute)
			err := commands.propose(w.Context(), 1, proposeTo(f.nodes["d"]))
			time.Sleep(time.Minute)
			return err
		},
	}
}
