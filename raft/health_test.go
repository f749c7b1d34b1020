package raft_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A deployment starts all nodes from one template.
type deployment struct {
	*sim.World
	t        *testing.T
	ctx      context.Context
	nodes    map[string]*raft.Node
	hosts    map[string]*raft.Host
	states   map[string]*recorder
	storages map[string]raft.Storage
}

// deploy calls f with a group of a, b and c, which a leads, under a steady load.
func deploy(t *testing.T, f func(t *testing.T, d *deployment)) {
	sim.Run(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(20 * time.Millisecond)}}, func(w *sim.World) {
		ctx, cancel := context.WithTimeout(w.T().Context(), 5*time.Minute)
		d := &deployment{w, w.T(), ctx, map[string]*raft.Node{}, map[string]*raft.Host{}, map[string]*recorder{}, map[string]raft.Storage{}}
		defer func() {
			cancel()
			for _, h := range d.hosts {
				require.NoError(d.t, h.Close())
			}
		}()
		d.start(abc, abc...)
		for _, name := range abc {
			require.NoError(d.t, d.nodes[name].Ready(ctx))
		}
		a := d.nodes["a"]
		require.NoError(d.t, a.TransferLeadership(ctx, "a"))
		go func() {
			for ; ctx.Err() == nil; time.Sleep(30 * time.Millisecond) {
				_, _ = a.Propose(ctx, []byte("x"))
			}
		}()
		f(d.t, d)
	})
}

func (d *deployment) start(voters []string, names ...string) {
	for _, name := range names {
		var t *sim.Transport
		if d.storages[name] == nil {
			t, d.storages[name] = d.Join(name), raft.NewMemoryStorage()
		} else {
			t = d.Restart(name, nil)
		}
		host, err := raft.NewHost(raft.HostConfig{Transport: t})
		require.NoError(d.t, err)
		d.hosts[name], d.states[name] = host, &recorder{}
		d.nodes[name], err = host.Start(raft.Config{Storage: d.storages[name], StateMachine: d.states[name], Voters: voters, JoinIfNotVoter: true})
		require.NoError(d.t, err)
	}
}

func (d *deployment) crash(name string) {
	d.Crash(name)
	require.NoError(d.t, d.hosts[name].Close())
}

func (d *deployment) health(node string) raft.Health {
	h, err := d.nodes[node].Health(d.ctx)
	require.NoError(d.t, err)
	return h
}

func (d *deployment) membership() raft.Membership { return d.nodes["a"].Status().Membership }

func TestHealthSaysWhoMayStop(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		for _, name := range abc {
			h := d.health(name)
			require.Equal(t, "a", h.Leader)
			require.Equal(t, 1, h.FailureTolerance, "%+v", h)
			require.NoError(t, d.hosts[name].CanStop(d.ctx))
			require.ErrorIs(t, h.CanStop("a", "b"), raft.ErrUnsafe)
			require.ErrorIs(t, h.CanStop("typo"), raft.ErrMembership)
		}

		d.crash("c")
		short, cancel := context.WithTimeout(d.ctx, 500*time.Millisecond)
		defer cancel()
		h, err := d.nodes["b"].Health(short)
		require.NoError(t, err)
		require.Equal(t, 0, h.FailureTolerance)
		require.NoError(t, h.CanStop("c"))
		err = d.hosts["b"].CanStop(d.ctx)
		require.ErrorIs(t, err, raft.ErrUnsafe)
		require.ErrorContains(t, err, `"c": the node does not answer`)

		d.start(abc, "c")
		require.NoError(t, d.nodes["c"].Ready(d.ctx))
		require.NoError(t, d.hosts["b"].CanStop(d.ctx))
	})
}

func TestHealthFindsMembersThatAnswerButDoNotWork(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.Link("a", "c").Set(sim.Faults{Drop: 1})
		time.Sleep(200 * time.Millisecond) // less than an election timeout
		require.NotEmpty(t, d.health("b").Members[2].Problem)
		d.Link("a", "c").Set(sim.Faults{})

		time.Sleep(3 * time.Second)
		d.Link("c", "a").Set(sim.Faults{Drop: 1})
		time.Sleep(1200 * time.Millisecond)
		require.Contains(t, d.health("b").Members[2].Problem, `the leader gets no replies from the node; the node must be able to reach "a"`)
		d.Link("c", "a").Set(sim.Faults{})

		defer d.states["c"].block()()
		time.Sleep(8 * time.Second)
		c := d.health("b").Members[2]
		require.Contains(t, c.Problem, "for the state machine")
		require.Greater(t, c.ApplyAge, 3*time.Second)
		require.Greater(t, c.Lag, uint64(50))
	})
}

func TestProbeAndHealthFailWithoutAMajority(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		require.NoError(t, d.hosts["b"].CheckReady(d.ctx))
		d.crash("a")
		d.crash("c")
		require.Error(t, d.hosts["b"].CheckReady(d.ctx))
		time.Sleep(5 * time.Second)
		began := d.Elapsed()
		require.ErrorContains(t, d.hosts["b"].CheckReady(d.ctx), "voters do not answer: a, c")
		require.Equal(t, began, d.Elapsed())
		require.ErrorIs(t, d.hosts["a"].CheckReady(d.ctx), raft.ErrClosed)
		h := d.health("b")
		require.Empty(t, h.Leader)
		require.Negative(t, h.FailureTolerance)

		d.start(abc, "c")
		require.NoError(t, d.nodes["c"].Ready(d.ctx))
		require.NoError(t, d.hosts["b"].CheckReady(d.ctx))
	})
}

func TestVotersAreAddedAtTheSameTime(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.start(abc, "d", "e")
		require.ErrorContains(t, d.nodes["d"].CheckReady(d.ctx), "not a member")
		require.NoError(t, d.hosts["d"].CanStop(d.ctx))
		added := make(chan error)
		go func() { added <- d.nodes["b"].AddVoter(d.ctx, "d") }()
		require.NoError(t, errors.Join(d.nodes["c"].AddVoter(d.ctx, "e"), <-added))
		require.NoError(t, d.nodes["a"].AddVoter(d.ctx, "d"))
		require.Equal(t, 2, d.health("e").FailureTolerance)
		require.ErrorIs(t, d.nodes["a"].AddLearner(d.ctx, "d"), raft.ErrMembership)
	})
}

func TestOnlyAWorkingNodeBecomesAVoter(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.start([]string{"other"}, "other")
		require.NoError(t, d.nodes["other"].Ready(d.ctx))
		for name, reason := range map[string]string{"typo": "does not answer", " b": "white space", "": "0", "other": "another group"} {
			err := d.nodes["b"].AddVoter(d.ctx, name)
			require.ErrorIs(t, err, raft.ErrMembership)
			require.ErrorContains(t, err, reason)
		}
		require.Empty(t, d.membership().Learners)

		d.start(abc, "d")
		d.Link("a", "d").Set(sim.Faults{Drop: 1})
		short, cancel := context.WithTimeout(d.ctx, 5*time.Second)
		defer cancel()
		err := d.nodes["b"].AddVoter(short, "d")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorContains(t, err, `"d" stays a learner`)
		require.Equal(t, abc, d.membership().Voters)
		d.Link("a", "d").Set(sim.Faults{})
		require.NoError(t, d.nodes["b"].AddVoter(d.ctx, "d"))
		require.Contains(t, d.membership().Voters, "d")
	})
}

func TestRemoveKeepsAHealthyMajority(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		b := d.nodes["b"]
		d.start(abc, "d")
		require.NoError(t, b.AddLearner(d.ctx, "d"))
		d.crash("c")
		require.ErrorIs(t, b.Remove(d.ctx, "typo"), raft.ErrMembership)
		require.ErrorIs(t, b.Remove(d.ctx, "a"), raft.ErrUnsafe)
		for _, name := range []string{"d", "c", "a"} {
			require.NoError(t, b.Remove(d.ctx, name))
		}
		require.ErrorContains(t, b.Remove(d.ctx, "b"), "only voter")
		require.True(t, b.Status().Membership.Equal(raft.Membership{Voters: []string{"b"}}))
	})
}

func TestMistakesAreErrorsAtTheStart(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		start := func(node *sim.Transport, voters ...string) error {
			n, err := raft.Start(raft.Config{Transport: node, Storage: raft.NewMemoryStorage(), StateMachine: &recorder{}, Voters: voters, JoinIfNotVoter: true})
			if err == nil {
				return n.Close()
			}
			require.ErrorIs(t, err, raft.ErrInvalid)
			return err
		}
		x := d.Join("x")
		require.ErrorContains(t, start(x, "x", " y"), `" y"`)
		require.ErrorContains(t, start(x, "X", "Y"), "letter case")
		host, err := raft.NewHost(raft.HostConfig{Transport: x})
		require.NoError(t, err, "a start that fails leaves the service free")
		require.ErrorContains(t, start(x, "x"), `"raft" is in use`)
		require.NoError(t, host.Close())
		require.NoError(t, start(x, "x"))

		require.ErrorContains(t, d.nodes["a"].Reconfigure(d.ctx, raft.Membership{Voters: abc, Learners: []string{"x\n"}}), `"x\n"`)
		client, err := raft.Connect(x, " b", "c\r")
		require.NoError(t, err)
		_, err = client.Propose(d.ctx, []byte("x"))
		require.NoError(t, err)
	})
}

func TestFailureIsTextInJSON(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		d.states["c"].failWith(errors.New("the volume is gone"))
		time.Sleep(time.Second)
		text, err := json.Marshal(d.nodes["c"].Status())
		require.NoError(t, err)
		require.Contains(t, string(text), "the volume is gone")
		require.Contains(t, d.health("b").Members[2].Problem, "the volume is gone")
	})
}

func TestRestoreNeedsNoStateMachine(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		time.Sleep(time.Second)
		var backup bytes.Buffer
		require.NoError(t, d.nodes["a"].Backup(d.ctx, &backup))
		m := raft.Membership{Voters: []string{"x", "y"}}
		for _, name := range m.Voters {
			storage, id := raft.NewMemoryStorage(), raft.Identity{Node: name}
			require.ErrorIs(t, raft.Restore(storage, raft.Identity{Node: "typo"}, m, &backup), raft.ErrMembership)
			require.ErrorContains(t, raft.Restore(storage, id, m, bytes.NewReader(backup.Bytes()[:70])), "ends too early")
			require.NoError(t, raft.Restore(storage, id, m, bytes.NewReader(backup.Bytes())))
			require.ErrorIs(t, raft.Restore(storage, id, m, &backup), raft.ErrInvalid)
			d.storages[name] = storage
			d.Crash(d.Join(name).Local())
			d.start(nil, name)
		}
		require.NoError(t, d.nodes["x"].Ready(d.ctx))
		require.Greater(t, len(d.states["x"].applied()), 5)
	})
}

func TestEntriesAreDescribed(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		session, err := d.nodes["a"].NewSession(d.ctx)
		require.NoError(t, err)
		_, err = session.Propose(d.ctx, []byte("once"))
		require.NoError(t, err)
		require.NoError(t, d.nodes["a"].Remove(d.ctx, "c"))
		d.crash("a")
		state, err := d.storages["a"].Load()
		require.NoError(t, err)
		var all strings.Builder
		for _, e := range append(state.Entries, raft.Entry{Kind: raft.EntryMembership}) {
			text, command := raft.DescribeEntry(e)
			all.WriteString(text + ":" + string(command) + "\n")
		}
		require.Regexp(t, `(?s)^new group:.*new session:.*command 1 of session \d+:once.*voters \["a" "b"\], changing from .*unknown entry of kind 2`, all.String())
		require.Contains(t, all.String(), "command:x\n")
	})
}

func TestARemovedVoterIsNotToldToRecover(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		require.NoError(t, d.nodes["a"].Remove(d.ctx, "c"))
		d.crash("c")
		d.storages["c"] = raft.NewMemoryStorage()
		d.start(abc, "c")
		time.Sleep(10 * time.Second)
		reason := d.nodes["c"].Status().NoLeaderReason
		require.Contains(t, reason, "add it again")
		require.NotContains(t, reason, "Recover")
	})
}

func TestRestoredNodesNameTheOneThatWasLeftOut(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		var backup bytes.Buffer
		require.NoError(t, d.nodes["a"].Backup(d.ctx, &backup))
		for _, name := range []string{"b", "a"} { // so that c has a later term than the backup
			require.NoError(t, d.nodes["c"].TransferLeadership(d.ctx, name))
		}
		time.Sleep(time.Second)
		for _, name := range abc {
			d.crash(name)
		}
		for _, name := range abc[:2] {
			d.storages[name] = raft.NewMemoryStorage()
			require.NoError(t, raft.Restore(d.storages[name], raft.Identity{Node: name}, raft.Membership{Voters: abc}, bytes.NewReader(backup.Bytes())))
		}
		d.start(abc, abc...)
		time.Sleep(10 * time.Second)
		require.Regexp(t, "another group than .*: c;", d.nodes["a"].Status().NoLeaderReason)
		require.Regexp(t, "restore this node|another group", d.nodes["c"].Status().NoLeaderReason)
	})
}

func TestCanStopCountsTheLatestVoters(t *testing.T) {
	deploy(t, func(t *testing.T, d *deployment) {
		a := d.nodes["a"]
		d.start(abc, "d")
		require.NoError(t, a.AddLearner(d.ctx, "d"))
		d.Partition(abc, []string{"d"}) // so that a check takes an election timeout

		answer := make(chan error, 1)
		go func() { answer <- d.hosts["b"].CanStop(d.ctx) }()
		time.Sleep(raft.DefaultElection / 3)
		require.NoError(t, a.Reconfigure(d.ctx, raft.Membership{Voters: []string{"a", "b"}, Learners: []string{"d"}}))
		require.ErrorIs(t, <-answer, raft.ErrUnsafe)
	})
}
