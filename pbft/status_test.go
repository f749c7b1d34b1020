package pbft

import (
	"context"
	"errors"
	"io"
	"maps"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// hooked is a Storage and a StateMachine that tells a test of each call.
type hooked struct {
	raft.Storage
	*text
	before func(call string)
}

func (h hooked) Save(b raft.Batch) error {
	h.before("Storage.Save")
	return h.Storage.Save(b)
}

func (h hooked) Compact(index uint64) error {
	h.before("Storage.Compact")
	return h.Storage.Compact(index)
}

func (h hooked) Apply(commands []raft.Command) error {
	h.before("StateMachine.Apply")
	return h.text.Apply(commands)
}

func (h hooked) Query(ctx context.Context, query []byte) ([]byte, error) {
	h.before("StateMachine.Query")
	return h.text.Query(ctx, query)
}

func (h hooked) Restore(r io.Reader) error {
	h.before("StateMachine.Restore")
	return h.text.Restore(r)
}

func (h hooked) Snapshot() (func(io.Writer) error, error) {
	h.before("StateMachine.Snapshot")
	write, err := h.text.Snapshot()
	return func(w io.Writer) error {
		h.before("a snapshot to be written")
		return write(w)
	}, err
}

func TestCallThatHangsIsNamed(t *testing.T) {
	for _, call := range []string{
		"Storage.Save", "Storage.Compact", "a snapshot to be written",
		"StateMachine.Apply", "StateMachine.Query", "StateMachine.Snapshot", "StateMachine.Restore",
	} {
		t.Run(call, func(t *testing.T) {
			var hanging atomic.Pointer[context.Context]
			s := setup{checkpoints: 2, configure: func(name string, config *Config) {
				if name == "d" {
					h := hooked{config.Storage, new(text), func(called string) {
						if ctx := hanging.Load(); ctx != nil && called == call {
							<-(*ctx).Done()
						}
					}}
					config.Storage, config.StateMachine = h, h
				}
			}}
			simulate(t, s, func(c *cluster) {
				ctx, release := context.WithCancel(context.Background())
				defer release()
				hanging.Store(&ctx)
				if call == "StateMachine.Restore" {
					c.crash("d")
					delete(c.disks, "d")
				}
				_, err := c.ann.Query(c.within(time.Minute), nil)
				c.NoError(err)
				c.propose(5, "x")
				if c.nodes["d"] == nil {
					c.start("d")
				}
				c.pass(5 * time.Second)
				c.Contains(c.nodes["d"].Status().Problem, "for "+call)

				release()
				c.pass(5 * time.Second)
				c.Empty(c.nodes["d"].Status().Problem)
				c.Equal(c.nodes["a"].Status().Decided, c.nodes["d"].Status().Decided)
			})
		})
	}
}

func TestMemberWithAnotherGroupIsNamed(t *testing.T) {
	for mistake, member := range map[string]string{"wrong key": "a", "extra member": "0"} {
		t.Run(mistake, func(t *testing.T) {
			wrong := false
			s := setup{configure: func(name string, config *Config) {
				if wrong && name == "d" {
					config.Group.Members = maps.Clone(config.Group.Members)
					config.Group.Members[member] = publicOf("somebody")
				}
			}}
			simulate(t, s, func(c *cluster) {
				wrong = true
				c.replaceDisk("d")
				c.replaceDisk("c")
				c.pass(5 * time.Second)
				c.Contains(c.nodes["c"].Status().Problem, `["d"] seem to have other names or keys`)
				c.Contains(c.nodes["d"].Status().Problem, `"c"] seem to have other names or keys`)
			})
		})
	}
}

func TestMemberThatHasStartedIsNotCalledUnreachable(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		n, err := Start(Config{Group: groupOf(4), Key: keyOf("a"), Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: new(text)})
		require.NoError(w.T(), err)
		defer n.Close()
		w.Join("b")
		w.Join("c")
		time.Sleep(10 * time.Second)
		require.Contains(w.T(), n.Status().Problem, "unreachable")
		w.Join("d")
		time.Sleep(6 * time.Second)
		require.NotContains(w.T(), n.Status().Problem, "unreachable")
	})
}

func TestIdleGroupNamesSilentMembers(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.crash("d")
		c.pass(2 * time.Second)
		c.Empty(c.nodes["a"].Status().Warning, "a quick restart is no problem")
		c.pass(10 * time.Second)
		c.Contains(c.nodes["a"].Status().Warning, `"d" does not answer`)
		c.Empty(c.nodes["a"].Status().Problem)
		peers := c.nodes["a"].Peers()
		c.Empty(peers[0].Silent)
		c.WithinDuration(time.Now(), peers[0].LastContact, 4*time.Second)
		c.Contains(peers[2].Silent, "unreachable")
		c.GreaterOrEqual(time.Since(peers[2].LastContact), 12*time.Second)

		c.Partition([]string{"a", "b"}, []string{"c"})
		c.pass(time.Minute)
		c.Contains(c.nodes["a"].Status().Problem, `["c" "d"] do not answer, so the node reaches no quorum of 3`)
		c.Contains(c.nodes["c"].Status().Problem, `["a" "b" "d"] do not answer`)

		c.Heal()
		c.start("d")
		c.pass(35 * time.Second)
		for name, n := range c.nodes {
			c.Empty(n.Status().Problem, name)
			c.Empty(n.Status().Warning, name)
		}
	})
}

func TestSilenceIsReportedBeforeALongCallEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c contact
		c.beginCall()
		time.Sleep(4 * time.Second)
		require.NoError(t, c.silence(5*time.Second))
		time.Sleep(time.Second)
		require.ErrorIs(t, c.silence(5*time.Second), errNoAnswer)
		c.endCall(nil)
		require.NoError(t, c.silence(5*time.Second))
	})
}

func TestMemberWhoseMessagesAreRejectedIsNamed(t *testing.T) {
	for reason, spoil := range map[error]func(*core.Message){
		errUnproved:    func(m *core.Message) { m.Signature[0]++ },
		errWrongSender: func(m *core.Message) { m.From = 3 },
		errMalformed:   func(m *core.Message) { m.Kind = 99 },
	} {
		var lying atomic.Bool
		liar := tap{send: func(_ string, m *core.Message) bool {
			if lying.Load() {
				spoil(m)
			}
			return true
		}}
		simulate(t, setup{taps: map[string]tap{"a": liar}}, func(c *cluster) {
			lying.Store(true)
			c.propose(1, "x")
			c.Contains(c.nodes["c"].Status().Warning, `"a" has another Group or release, or lies`)
			c.Equal(reason.Error(), c.nodes["c"].Peers()[0].Rejected)
			lying.Store(false)
			c.pass(35 * time.Second)
			c.Empty(c.nodes["c"].Status().Warning)
		})
	}
}

func TestRestartRepairsAWrongState(t *testing.T) {
	simulate(t, setup{checkpoints: 2}, func(c *cluster) {
		c.propose(2, "x")
		c.pass(time.Second)
		c.NoError(c.nodes["b"].config.StateMachine.Restore(strings.NewReader("wrong")))
		c.propose(2, "y")
		c.pass(time.Second)
		c.Contains(c.nodes["b"].Status().Problem, "the snapshot differs")
		c.Empty(c.nodes["b"].Status().SnapshotFailure, "a wrong state is worse than a long log")
		c.crash("b")
		c.start("b")
		c.ready("b")
		c.expect("xxyy")
		c.Empty(c.nodes["b"].Status().Problem)
	})
}

var errNoSpace = errors.New("no space for a snapshot")

// A tightStorage has room for the log, but none for a snapshot while full is set.
type tightStorage struct {
	raft.Storage
	full *atomic.Bool
}

func (s tightStorage) CreateSnapshot(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	if s.full.Load() {
		return nil, errNoSpace
	}
	return s.Storage.CreateSnapshot(info)
}

// withTightStorage gives d a tightStorage.
func withTightStorage(full *atomic.Bool) setup {
	return setup{checkpoints: 2, configure: func(name string, config *Config) {
		if name == "d" {
			config.Storage = tightStorage{config.Storage, full}
		}
	}}
}

func TestFailedCheckpointIsToldFromALostQuorum(t *testing.T) {
	var full atomic.Bool
	simulate(t, withTightStorage(&full), func(c *cluster) {
		full.Store(true)
		c.propose(2, "x")
		c.pass(time.Second)
		s := c.nodes["d"].Status()
		c.Contains(s.SnapshotFailure, errNoSpace.Error())
		c.Equal(s.SnapshotFailure, s.Problem)

		c.Partition(c.names[:2], c.names[2:])
		c.pass(10 * time.Second)
		s = c.nodes["d"].Status()
		c.Contains(s.SnapshotFailure, errNoSpace.Error())
		c.Contains(s.Problem, "no quorum")

		c.Heal()
		full.Store(false)
		c.propose(2, "x")
		c.pass(35 * time.Second)
		s = c.nodes["d"].Status()
		c.Empty(s.SnapshotFailure)
		c.Empty(s.Problem)
	})
}

// This node does not merely keep a long log. It lacks batches, so it cannot vote.
func TestFailedTransferIsNoSnapshotFailure(t *testing.T) {
	var full atomic.Bool
	simulate(t, withTightStorage(&full), func(c *cluster) {
		c.Partition([]string{"d"}, []string{"a", "b", "c", "ann"})
		c.propose(8, "x")
		full.Store(true)
		c.Heal()
		c.pass(10 * time.Second)
		for range 10 {
			c.pass(1030 * time.Millisecond)
			s := c.nodes["d"].Status()
			c.Contains(s.Problem, errNoSpace.Error())
			c.Empty(s.SnapshotFailure)
		}
	})
}

type refusing struct{ text }

func (*refusing) Apply([]raft.Command) error { return errors.New("unknown command") }

func TestGroupGoesOnWhenApplyIsCorrected(t *testing.T) {
	corrected := false
	s := setup{configure: func(_ string, config *Config) {
		if !corrected {
			config.StateMachine = new(refusing)
		}
	}}
	simulate(t, s, func(c *cluster) {
		_, err := c.ann.Propose(c.within(time.Second), []byte("x"))
		c.ErrorIs(err, ErrUncertain)
		for _, name := range c.names {
			c.ErrorIs(c.nodes[name].Close(), ErrFailed)
			c.Crash(name)
		}
		corrected = true
		c.start(c.names...)
		c.propose(1, "y")
		c.expect("xy")
	})
}
