package raft_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
)

// startPrimaryAndReplica starts the voter a and the learner b, which have applied two commands.
func (s *simulatedGroup) startPrimaryAndReplica() {
	s.start("a", "b")
	s.propose("old 1")
	s.propose("old 2")
	check(s.nodes["b"].Ready(s.T().Context()))
}

var primaryAndReplica = raft.Config{Voters: []string{"a"}, Learners: []string{"b"}}

// The primary loses its disk and begins another group, whose term is the same.
func TestLearnerDoesNotUseTheLeaderOfAnotherGroup(t *testing.T) {
	for _, commands := range []int{0, 2, 9} {
		t.Run(fmt.Sprint(commands, " commands"), func(t *testing.T) {
			simulate(t, noFaults, primaryAndReplica, func(t *testing.T, s *simulatedGroup) {
				s.startPrimaryAndReplica()
				s.loseDisk("a")
				s.config.Learners = nil
				s.config.Heartbeat, s.config.Election = time.Millisecond, 10*time.Millisecond // so b has just heard from a
				s.restart("a")
				check(s.nodes["a"].Ready(t.Context()))
				for range commands {
					must(s.nodes["a"].Propose(t.Context(), []byte("other")))
				}

				b := s.nodes["b"]
				ctx, cancel := timeout(s, 50*time.Millisecond)
				defer cancel()
				require.ErrorContains(t, b.Barrier(ctx), "another group")
				require.Error(t, b.CheckReady(t.Context()))
				ctx, cancel = timeout(s, 550*time.Millisecond) // ends between two attempts
				defer cancel()
				_, err := b.Propose(ctx, []byte("new"))
				require.ErrorIs(t, err, raft.ErrDropped)
				require.Len(t, s.states["a"].applied(), commands)
			})
		})
	}
}

// A mixedTransport can drop its messages, and hide that a leader checks GroupID.
type mixedTransport struct {
	transport.Transport
	sentGroupID  atomic.Bool // a request has had a GroupID
	hideCheck    bool        // messages do not announce the check of GroupID
	dropMessages atomic.Bool
}

func (m *mixedTransport) Call(ctx context.Context, to, service string, body []byte) ([]byte, error) {
	if q := new(peer.Request); q.Decode(body) == nil && q.GroupID != 0 {
		m.sentGroupID.Store(true)
	}
	return m.Transport.Call(ctx, to, service, body)
}

func (m *mixedTransport) Send(to, service string, body []byte) error {
	if m.dropMessages.Load() {
		return nil
	}
	if !m.hideCheck {
		return m.Transport.Send(to, service, body)
	}
	var in peer.Inbox
	changed := []byte{in.Open(m.Local(), to, body)}
	defer in.Close()
	for in.Next() {
		in.Message.Force = false
		changed = peer.AppendMessage(changed, string(in.Group), &in.Message)
	}
	return m.Transport.Send(to, service, changed)
}

// startMixed starts a and b with mixed transports.
func (s *simulatedGroup) startMixed(hideCheck bool) map[string]*mixedTransport {
	transports := map[string]*mixedTransport{}
	for _, name := range []string{"a", "b"} {
		transports[name] = &mixedTransport{Transport: s.Join(name), hideCheck: hideCheck}
		config := s.config
		config.Transport, config.Storage, config.StateMachine = transports[name], raft.NewMemoryStorage(), &recorder{}
		s.nodes[name] = must(raft.Start(config))
	}
	check(s.nodes["b"].Ready(s.T().Context()))
	return transports
}

func TestLearnerUsesALeaderThatItDoesNotHear(t *testing.T) {
	simulate(t, noFaults, primaryAndReplica, func(t *testing.T, s *simulatedGroup) {
		s.startMixed(false)["a"].dropMessages.Store(true)
		s.pass(time.Minute)
		ctx, cancel := timeout(s, 50*time.Millisecond)
		defer cancel()
		require.NoError(t, s.nodes["b"].Barrier(ctx))
		_, err := s.nodes["b"].Propose(ctx, []byte("new"))
		require.NoError(t, err)
	})
}

func TestRefusalOfAForwardedCommandIsFinal(t *testing.T) {
	config := primaryAndReplica
	config.CheckCommand = func([]byte) error { return errFull }
	simulate(t, noFaults, config, func(t *testing.T, s *simulatedGroup) {
		s.start("a", "b")
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		_, err := s.nodes["b"].Propose(ctx, []byte("new"))
		require.ErrorIs(t, err, raft.ErrRefused)
	})
}

func TestLearnerOfALeaderWithoutTheCheckRefusesALowerReadIndex(t *testing.T) {
	simulate(t, noFaults, primaryAndReplica, func(t *testing.T, s *simulatedGroup) {
		b := s.startMixed(true)["b"]
		must(s.nodes["b"].Propose(t.Context(), []byte("old")))
		require.NoError(t, s.nodes["b"].Barrier(t.Context()))
		require.False(t, b.sentGroupID.Load())

		s.Crash("a")
		require.NoError(t, s.nodes["a"].Close())
		s.disks["a"] = &slowStorage{MemoryStorage: raft.NewMemoryStorage()}
		s.config.Learners = nil
		s.restart("a")
		ctx, cancel := timeout(s, 10*time.Second)
		defer cancel()
		require.NoError(t, s.nodes["a"].Ready(ctx))
		require.Error(t, s.nodes["b"].Barrier(ctx))
	})
}
