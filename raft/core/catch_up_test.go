package core

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// acknowledge lets a follower report that it has saved the log up to an index.
func (s *testNode) acknowledge(from string, index uint64) {
	s.receive(Message{Kind: MsgAppendReply, From: from, Term: s.term, Index: index, Round: s.leaderState.round})
}

// passWithoutProgress lets time pass while followers answer, but save no further entry.
func (s *testNode) passWithoutProgress(d time.Duration, followers ...string) {
	for end := s.now + d; s.now < end; {
		s.nextHeartbeat()
		for _, name := range followers {
			s.acknowledge(name, s.peer(name).matchIndex)
		}
	}
}

// The leader has 1,000 entries that c lacks, and the change needs c.
func TestReconfigureWaitsOnlyForOldCommittedEntries(t *testing.T) {
	for _, c := range []struct {
		name      string
		committed bool
		age       time.Duration
		want      error
	}{
		{"old and committed", true, 2 * time.Second, ErrNotReady},
		{"new, as for a distant voter", true, time.Second / 2, nil},
		{"uncommitted, as in an overload", false, 2 * time.Second, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := startLeaderWithBacklog(t)
			if c.committed {
				s.acknowledge("b", s.LastIndex())
			}
			s.passWithoutProgress(c.age, "b", "c")
			_, err := s.Reconfigure(s.now, Membership{Voters: []string{"a", "c"}})
			require.ErrorIs(t, err, c.want)

			s.acknowledge("c", s.LastIndex())
			_, err = s.Reconfigure(s.now, Membership{Voters: []string{"a", "c"}})
			require.NoError(t, err)
		})
	}
}

func TestReconfigureDoesNotWaitForASlowVoterThatNoMajorityNeeds(t *testing.T) {
	for name, to := range map[string]Membership{
		"it is removed":   {Voters: abc[:2]},
		"a learner joins": {Voters: abc, Learners: []string{"d"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := startLeaderWithBacklog(t)
			s.acknowledge("b", s.LastIndex())
			s.passWithoutProgress(2*time.Second, "b", "c")
			_, err := s.Reconfigure(s.now, to)
			require.NoError(t, err)
		})
	}
}

// Follower c answers each round, but acknowledges no append. A read starts a round each millisecond.
func TestReadsRepeatAProbeAtOnceAndThenTwiceInAHeartbeat(t *testing.T) {
	s := startLeader(t, testConfig)
	saved := s.LastIndex()
	_, err := s.Propose(s.now, make([]Entry, 1))
	require.NoError(t, err)
	s.acknowledge("b", s.LastIndex())
	began := s.now
	var probes []time.Duration
	for id := range uint64(120) {
		require.NoError(t, s.ReadIndex(s.now, id))
		s.flush()
		round := s.leaderState.round
		s.receive(Message{Kind: MsgHeartbeatReply, From: "b", Term: s.term, Round: round, Index: s.LastIndex(), Hint: s.LastIndex()})
		for _, m := range s.receive(Message{Kind: MsgHeartbeatReply, From: "c", Term: s.term, Round: round, Index: saved, Hint: saved}) {
			if isAppendToC(&m) {
				probes = append(probes, s.now-began)
			}
		}
		s.now += time.Millisecond
	}
	const ms = time.Millisecond
	require.Equal(t, []time.Duration{0, ms, 51 * ms, 101 * ms}, probes)
}
