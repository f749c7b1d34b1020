package raft_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

func logTo(w io.Writer) *slog.Logger { return slog.New(slog.NewTextHandler(w, nil)) }

func TestTransferLeadershipFromAnyNode(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.leader()
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		for i := range 9 {
			to := abc[i%3]
			require.NoError(t, s.nodes[abc[i/3]].TransferLeadership(ctx, to))
			require.NoError(t, s.nodes[to].Barrier(ctx))
			require.Equal(t, to, s.leader().Status().Node)
		}
		require.ErrorIs(t, s.nodes["a"].TransferLeadership(ctx, "nobody"), raft.ErrMembership)
	})
}

// If a leadership transfer fails, the leader accepts proposals again. Those that have
// arrived in the meantime are not lost.
func TestTransferThatTimesOut(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		old := s.leader()
		to := s.others(old)[0]
		s.crash(to)
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		done := make(chan error, 1)
		go func() {
			s.pass(100 * time.Millisecond)
			_, err := old.Propose(ctx, []byte("meanwhile"))
			done <- err
		}()
		require.ErrorContains(t, old.TransferLeadership(ctx, to), to)
		require.NoError(t, <-done)
		require.Equal(t, old, s.leader())
		s.restart(to)
		require.Equal(t, []string{"meanwhile"}, s.waitForAll())
	})
}

// A learner becomes a voter, and two other voters leave, one of them the leader.
func TestMembershipFromAnyNode(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		_, err := s.nodes["a"].Propose(ctx, []byte("1"))
		require.NoError(t, err)

		s.config.Voters = nil // d and e join an existing group
		s.start("d", "e")
		leader := s.leader()
		follower := s.nodes[s.others(leader)[0]]
		require.NoError(t, follower.Reconfigure(ctx, raft.Membership{Voters: abc, Learners: []string{"d", "e"}}))
		require.NoError(t, s.nodes["d"].Ready(ctx))
		require.Equal(t, []string{"1"}, s.states["d"].applied())
		require.Equal(t, []string{"d", "e"}, s.nodes["d"].Status().Membership.Learners)
		_, err = s.nodes["e"].Propose(ctx, []byte("2"))
		require.NoError(t, err)

		stays := s.others(leader)[0]
		want := []string{stays, "d", "e"}
		require.NoError(t, leader.Reconfigure(ctx, raft.Membership{Voters: want}))
		for _, name := range want {
			_, err = s.nodes[name].Propose(ctx, []byte(name))
			require.NoError(t, err)
			require.NoError(t, s.nodes[name].Barrier(ctx))
			require.ElementsMatch(t, want, s.nodes[name].Status().Membership.Voters)
		}
		require.Contains(t, want, s.leader().Status().Node)
		require.Equal(t, s.states[stays].applied(), s.states["d"].applied())
	})
}

// A node that joins late starts from a snapshot, which contains the sessions as well.
func TestJoinFromSnapshot(t *testing.T) {
	simulate(t, noFaults, frequentSnapshots, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		session, err := s.nodes["a"].NewSession(ctx)
		require.NoError(t, err)
		s.proposeMany(0, 300, 1000)
		_, err = session.Propose(ctx, []byte("before"))
		require.NoError(t, err)

		s.config.Voters = nil
		s.start("d")
		require.NoError(t, s.nodes["b"].Reconfigure(ctx, raft.Membership{Voters: abc, Learners: []string{"d"}}))
		require.NoError(t, s.nodes["d"].Ready(ctx))
		require.Equal(t, uint64(1), s.nodes["d"].Stats().Fetched)
		require.NoError(t, s.nodes["b"].Reconfigure(ctx, raft.Membership{Voters: []string{"a", "b", "d"}}))
		require.NoError(t, s.nodes["c"].Close())
		require.NoError(t, s.nodes["a"].TransferLeadership(ctx, "d"))
		_, err = session.Propose(ctx, []byte("after")) // d knows the session
		require.NoError(t, err)
		delete(s.nodes, "c")
		all := s.waitForAll()
		require.Len(t, all, 302)
		require.Equal(t, []string{"before", "after"}, all[300:])
	})
}

func TestReconfigureRejectsInvalidMemberships(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.leader()
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		for _, m := range []raft.Membership{
			{},
			{Learners: abc},
			{Voters: []string{"a", "a"}},
			{Voters: abc, Learners: []string{"c"}},
			{Voters: abc, Outgoing: abc},
			{Voters: []string{""}},
		} {
			require.ErrorIs(t, s.nodes["a"].Reconfigure(ctx, m), raft.ErrMembership, "%v", m)
		}
	})
}

// One of two nodes is removed, and the other one continues alone.
func TestRemovingOneOfTwo(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: []string{"a", "b"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b")
		leader := s.leader()
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		for _, name := range []string{"a", "b"} { // one of them is the leader
			if s.nodes[name] != leader {
				require.NoError(t, leader.Reconfigure(ctx, raft.Membership{Voters: []string{name}}))
				require.NoError(t, leader.Close())
				_, err := s.nodes[name].Propose(ctx, []byte("alone"))
				require.NoError(t, err)
			}
		}
	})
}

func TestLeadersYieldsTheLatest(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		var seen []raft.LeaderChange
		for change := range s.nodes["a"].Leaders(ctx) {
			seen = append(seen, change)
			if len(seen) > 1 {
				require.GreaterOrEqual(t, change.Term, seen[len(seen)-2].Term)
				require.NotEqual(t, seen[len(seen)-2], change)
			}
			switch {
			case change.Leader == "":
			case len(seen) < 8:
				to := abc[0]
				if change.Leader == to {
					to = abc[1]
				}
				require.NoError(t, s.nodes["b"].TransferLeadership(ctx, to), "the loop may call any method")
			default:
				cancel()
			}
		}
		require.Error(t, ctx.Err())
	})
}

func TestStatusOfLeaderAndFollower(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.proposeMany(0, 10, 10)
		s.waitForAll()
		s.pass(time.Second)
		leader := s.leader().Status()
		require.Equal(t, raft.Leader, leader.Role)
		require.Equal(t, leader.Node, leader.Leader)
		require.Equal(t, leader.Commit, leader.Applied)
		require.Equal(t, leader.Last, leader.Commit)
		require.Zero(t, leader.Uncommitted)
		require.Zero(t, leader.Unapplied)
		require.Len(t, leader.Peers, 2)
		for _, p := range leader.Peers {
			require.Less(t, p.LastContact, raft.DefaultElection)
			require.Equal(t, raft.PeerStatus{Node: p.Node, Match: leader.Last, Next: leader.Last + 1, State: raft.Replicating, Active: true, LastContact: p.LastContact}, p)
		}
		follower := s.nodes[s.others(s.nodes[leader.Node])[0]].Status()
		require.Equal(t, raft.Follower, follower.Role)
		require.Equal(t, leader.Node, follower.Leader)
		require.Equal(t, leader.Commit, follower.Commit, "followers learn of the commit soon")
		require.Equal(t, abc, follower.Membership.Voters)
		require.NoError(t, s.nodes["a"].Close())
		require.Equal(t, "a", s.nodes["a"].Status().Node, "after Close")
	})
}

// A lossyTransport loses the answers to membership changes.
type lossyTransport struct{ transport.Transport }

func (d lossyTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	response, err := d.Transport.Call(ctx, to, service, request)
	if request[1] == 4 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return response, err
}

// A change that takes long works on followers as well as on the leader. Here the new
// voters have to copy a snapshot over slow connections.
func TestReconfigureWaitsOnEveryNode(t *testing.T) {
	for _, deaf := range []bool{false, true} {
		runFetchTest(t, tenMillisecondRTT, raft.Config{Voters: abc}, 8<<20, func(t *testing.T, d *fetchTest) {
			d.slowLink("d", abc...)
			d.slowLink("e", abc...)
			d.start(func(c *raft.Config, _ *watchedStorage) {
				if deaf {
					c.Transport = lossyTransport{c.Transport}
				}
			}, abc...)
			d.takeSnapshot("a")
			d.config.Voters = nil
			d.start(nil, "d", "e")
			leader := d.leader("a")
			follower := abc[(slices.Index(abc, leader)+1)%3]
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			began := d.Elapsed()
			want := []string{leader, follower, "d", "e"}
			slices.Sort(want)
			require.NoError(t, d.nodes[follower].Reconfigure(ctx, raft.Membership{Voters: want}))
			require.Greater(t, d.Elapsed()-began, 7*time.Second)
			require.Equal(t, want, d.nodes[follower].Status().Membership.Voters)
		})
	}
}

// The leader fails during a change that was requested on another node. The caller learns
// whether the change was made. If not, the next leader makes it, unless the membership
// has changed in the meantime.
func TestReconfigureIfTheLeaderFails(t *testing.T) {
	for _, overtaken := range []bool{false, true} {
		simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
			s.start(abc...)
			old := s.leader()
			others := s.others(old)
			ctx, cancel := timeout(s, time.Minute)
			defer cancel()
			require.NoError(t, s.nodes[others[0]].Reconfigure(ctx, withLearner("x")))
			s.Cut(old.Status().Node, others[0])
			s.Cut(old.Status().Node, others[1])
			done := make(chan error, 1)
			go func() { done <- s.nodes[others[0]].Reconfigure(ctx, withLearner("y")) }()
			s.pass(500 * time.Millisecond)
			s.Partition([]string{old.Status().Node}, others)
			if overtaken {
				s.newLeader(others[1], old)
				require.NoError(t, s.nodes[others[1]].Reconfigure(ctx, withLearner("z")))
				require.ErrorIs(t, <-done, raft.ErrUncertain)
				require.Equal(t, []string{"z"}, s.nodes[others[0]].Status().Membership.Learners)
			} else {
				require.NoError(t, <-done)
				require.Equal(t, []string{"y"}, s.nodes[others[0]].Status().Membership.Learners)
			}
			s.Heal()
		})
	}
}

// If the new voters cannot catch up, the membership stays as it is, and the error says
// why. Once they can, the change is made.
func TestReconfigureWaitsForNewVoters(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: []string{"a"}}, func(t *testing.T, s *simulatedGroup) {
		s.start("a")
		a := s.leader()
		s.config.Voters = nil
		ctx, cancel := timeout(s, 10*time.Second)
		defer cancel()
		err := a.Reconfigure(ctx, raft.Membership{Voters: abc})
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NotErrorIs(t, err, raft.ErrUncertain, "the membership has certainly not changed")
		require.ErrorContains(t, err, "[b c] has not caught up")
		_, err = a.Propose(context.Background(), []byte("alone"))
		require.NoError(t, err)
		s.pass(2 * time.Second)
		require.Empty(t, a.Status().Peers, "joining voters are removed if no caller asks for the change any more")

		ctx, cancel = timeout(s, time.Minute)
		defer cancel()
		done := make(chan error, 1)
		go func() { done <- a.Reconfigure(ctx, raft.Membership{Voters: abc}) }()
		s.pass(2 * time.Second)
		require.Equal(t, []string{"a"}, a.Status().Membership.Voters)
		s.start("c") // a majority of the new voters, with a
		require.NoError(t, <-done)
		require.Equal(t, abc, s.nodes["c"].Status().Membership.Voters)
	})
}

// A removed node returns ErrRemoved: the former leader, a follower, and also after a
// restart. After it is added again, it works.
func TestRemovedNodeReturnsErrRemoved(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		ctx, cancel := timeout(s, 10*time.Minute)
		defer cancel()
		session, err := s.nodes["a"].NewSession(ctx)
		require.NoError(t, err)
		check := func(name, member string) {
			n := s.nodes[name]
			began := s.Elapsed()
			var err error
			for err == nil { // it may still hear from the other nodes for a moment
				_, err = s.nodes[member].Propose(ctx, []byte("without"))
				require.NoError(t, err)
				require.Less(t, s.Elapsed()-began, 4*time.Second)
				err = n.Barrier(ctx)
			}
			require.ErrorIs(t, err, raft.ErrRemoved)
			require.Less(t, s.Elapsed()-began, 4*time.Second)
			_, err = n.Propose(ctx, []byte("x"))
			require.ErrorIs(t, err, raft.ErrRemoved)
			require.ErrorIs(t, err, raft.ErrDropped)
			_, err = n.ProposeOnce(ctx, raft.CommandID{Session: session.ID(), Seq: 1, Lowest: 1}, nil)
			require.ErrorIs(t, err, raft.ErrRemoved)
			_, err = n.NewSession(ctx)
			require.ErrorIs(t, err, raft.ErrRemoved)
			require.ErrorIs(t, n.Ready(ctx), raft.ErrRemoved)
			require.ErrorIs(t, n.Reconfigure(ctx, raft.Membership{Voters: abc}), raft.ErrRemoved)
			require.ErrorIs(t, n.TransferLeadership(ctx, "a"), raft.ErrRemoved)
			require.NoError(t, n.Status().Failure)
			require.Less(t, s.Elapsed()-began, 4*time.Second, "the other methods return at once")
		}
		for range 2 { // the leader, then a follower
			out := s.leader()
			name, others := out.Status().Node, s.others(out)
			if s.Elapsed() > 2*time.Second {
				name, others = others[0], []string{name, others[1]}
			}
			require.NoError(t, s.nodes[others[0]].Reconfigure(ctx, raft.Membership{Voters: others}))
			check(name, others[0])
			s.crash(name)
			s.restart(name)
			check(name, others[0])

			require.NoError(t, s.nodes[others[0]].Reconfigure(ctx, raft.Membership{Voters: abc}))
			require.NoError(t, s.nodes[name].Ready(ctx))
			_, err = s.nodes[name].Propose(ctx, []byte("y"))
			require.NoError(t, err)
			s.pass(5 * time.Second)
			require.NoError(t, s.nodes[name].Barrier(ctx))
		}
		s.waitForAll()
	})
}

// A node that is not a member yet waits. It does not return ErrRemoved.
func TestJoiningNodeIsNotRemoved(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		s.start(abc...)
		s.proposeMany(0, 500, 10)
		s.config.Voters = nil
		s.start("d")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		ready := make(chan error, 1)
		go func() { ready <- s.nodes["d"].Ready(ctx) }()
		s.pass(20 * time.Second)
		for i := range 3 { // while it is disconnected, its log says that it is not a member
			require.NoError(t, s.nodes["a"].Reconfigure(ctx, raft.Membership{Voters: abc, Learners: []string{fmt.Sprint("x", i)}}))
		}
		s.Hold("d", s.leader().Status().Node)
		require.NoError(t, s.nodes["a"].Reconfigure(ctx, raft.Membership{Voters: abc, Learners: []string{"d"}}))
		s.pass(10 * time.Second)
		require.Empty(t, ready)
		s.Release("d", s.leader().Status().Node)
		require.NoError(t, <-ready)
	})
}
