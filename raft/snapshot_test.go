package raft_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// proposeMany proposes n commands of a size.
func (s *simulatedGroup) proposeMany(node, n, size int) {
	s.T().Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Hour)
	defer cancel()
	for i := range n {
		_, err := s.nodes[abc[node]].Propose(ctx, append(fmt.Append(nil, i, "-", s.Elapsed()), make([]byte, size)...))
		require.NoError(s.T(), err)
	}
}

var frequentSnapshots = raft.Config{Voters: abc, SnapshotEntries: 50, KeepEntries: 5}

// A node that was disconnected for long gets a snapshot while the other nodes continue.
func TestSnapshotTransferWhileApplying(t *testing.T) {
	simulate(t, noFaults, frequentSnapshots, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.proposeMany(0, 10, 10)
		s.Partition([]string{"c"}, []string{"a", "b"})
		s.proposeMany(0, 300, 10_000) // about 3 MB in 50 pieces
		s.Heal()
		s.proposeMany(1, 200, 10_000) // in the meantime
		require.Len(t, s.waitForAll(), 510)
		st := s.nodes["c"].Stats()
		require.Positive(t, st.Fetched)
		require.LessOrEqual(t, st.Fetched, uint64(3), "a newer snapshot does not replace the one that is being copied")
		require.Positive(t, s.states["c"].restored)
	})
}

// A node gets a snapshot although messages are lost and the leader changes.
func TestSnapshotTransferWithLostMessages(t *testing.T) {
	sim.Seeds(t, 5, func(t *testing.T, seed uint64) {
		simulate(t, sim.Config{Seed: seed, Faults: sim.Faults{Drop: 0.1}}, frequentSnapshots, func(t *testing.T, s *simulatedGroup) {
			s.start(abc...)
			leader := s.leader()
			others := s.others(leader)
			s.Partition(others[:1], []string{leader.Status().Node, others[1]})
			ctx, cancel := timeout(s, time.Hour)
			defer cancel()
			for i := range 200 {
				for {
					if _, err := leader.Propose(ctx, append(fmt.Append(nil, i), make([]byte, 5000)...)); err == nil {
						break
					}
				}
			}
			s.Heal()
			s.waitForAll()
			require.Positive(t, s.nodes[others[0]].Stats().Fetched)
		})
	})
}

// After a restart, the node restores the snapshot and applies the entries after it.
func TestRestartFromSnapshot(t *testing.T) {
	simulate(t, noFaults, frequentSnapshots, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.proposeMany(0, 170, 10)
		before := s.waitForAll()
		for _, name := range abc {
			s.crash(name)
		}
		for _, name := range abc {
			s.restart(name)
			require.Equal(t, 1, s.states[name].restored)
		}
		require.Equal(t, before, s.waitForAll())
		st := s.nodes["a"].Status()
		require.Less(t, st.Last-st.First, uint64(60), "the log was compacted")
	})
}

// nodeA is a transport of a node that pretends to be a.
type nodeA struct{ transport.Transport }

func (nodeA) Local() string { return "a" }

// Start returns an error if the snapshot is damaged.
func TestDamagedSnapshotIsRefused(t *testing.T) {
	simulate(t, noFaults, frequentSnapshots, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.proposeMany(0, 120, 10)
		s.waitForAll()
		for _, spoil := range []func(b []byte) []byte{
			func(b []byte) []byte { b[len(b)/2] ^= 1; return b },
			func(b []byte) []byte { b[0] = 99; return b },
			func(b []byte) []byte { b[3] = 0xff; return b },
			func(b []byte) []byte { return b[:len(b)-1] },
			func(b []byte) []byte { return b[:5] },
			func(b []byte) []byte { return nil },
		} {
			damaged := s.disks["a"].Clone()
			r, err := damaged.OpenSnapshot()
			require.NoError(t, err)
			content := make([]byte, r.Size())
			_, err = r.ReadAt(content, 0)
			require.NoError(t, err)
			w, err := damaged.CreateSnapshot(r.Info())
			require.NoError(t, err)
			_, err = w.Write(spoil(content))
			require.NoError(t, err)
			require.NoError(t, w.Commit())
			_, err = raft.Start(raft.Config{Transport: nodeA{s.Join(fmt.Sprint("x", s.Elapsed()))}, Storage: damaged, StateMachine: &recorder{}})
			require.ErrorContains(t, err, "snapshot")
			time.Sleep(time.Millisecond)
		}
	})
}

// A noSnapshot machine returns an error from Snapshot.
type noSnapshot struct{ recorder }

var errNoState = errors.New("hollow")

func (h *noSnapshot) Snapshot() (func(io.Writer) error, error) { return nil, errNoState }

// If a snapshot fails, the node logs it and keeps its log.
func TestSnapshotThatFailsIsOnlyLogged(t *testing.T) {
	var log strings.Builder
	config := frequentSnapshots
	config.Logger = logTo(&log)
	simulate(t, noFaults, config, func(t *testing.T, s *simulatedGroup) {
		state := &noSnapshot{}
		s.config.StateMachine = state
		n, err := raft.Start(raft.Config{
			Transport: s.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: state, Voters: []string{"a"},
			SnapshotEntries: 10, Logger: config.Logger,
		})
		require.NoError(t, err)
		s.nodes["a"], s.states["a"] = n, &state.recorder
		s.proposeMany(0, 100, 10)
		require.Len(t, s.waitForAll(), 100)
		require.Zero(t, n.Stats().Snapshots)
		require.NoError(t, n.Close())
		require.Contains(t, log.String(), "hollow")
	})
}

// Close does not wait for a snapshot that is being written.
func TestCloseDuringSnapshot(t *testing.T) {
	simulate(t, noFaults, raft.Config{}, func(t *testing.T, s *simulatedGroup) {
		state := &endlessSnapshot{}
		n, err := raft.Start(raft.Config{
			Transport: s.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: state, Voters: []string{"a"}, SnapshotEntries: 10,
		})
		require.NoError(t, err)
		s.nodes["a"] = n
		s.proposeMany(0, 20, 10)
		require.NoError(t, n.Close())
	})
}

// An endlessSnapshot machine never finishes its snapshot.
type endlessSnapshot struct{ recorder }

func (e *endlessSnapshot) Snapshot() (func(io.Writer) error, error) {
	return func(w io.Writer) error {
		for {
			if _, err := w.Write(make([]byte, 100_000)); err != nil {
				return err
			}
			time.Sleep(time.Millisecond)
		}
	}, nil
}

// Invalid requests for pieces get an error and have no other effect.
func TestInvalidPieceRequests(t *testing.T) {
	config := frequentSnapshots
	config.Learners = []string{"stranger"} // only members may ask for pieces
	simulate(t, noFaults, config, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.proposeMany(0, 120, 10)
		s.waitForAll()
		stranger := s.Join("stranger")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		ask := func(body ...byte) error {
			response, err := stranger.Call(ctx, "a", "raft", body)
			if err == nil && len(response) > 1 && response[1] == 0 {
				return nil
			}
			return errors.Join(errors.New("refused"), err)
		}
		require.Error(t, ask())
		require.Error(t, ask(2, 5, 0))
		require.Error(t, ask(2, 5, 0, 1, 1, 0), "no such snapshot")
		require.Error(t, ask(2, 5, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 1, 1, 0))
		require.Error(t, ask(2, 99, 0))
		require.Error(t, ask(1, 2, 0))
		require.Error(t, ask(2, 2, 200, 'x'))
		require.NoError(t, stranger.Send("a", "raft", []byte{2, 0, 1, 0xff, 0xff}))
		require.NoError(t, stranger.Send("a", "raft", []byte{7}))
		_, err := stranger.Call(ctx, "a", "raft", []byte{2, 2, 3, 'x', 'y', 'z'})
		require.NoError(t, err, "an unknown group is an error of raft, not of the transport")
		require.NotErrorIs(t, err, transport.ErrNoService)
		s.waitForAll()
	})
}
