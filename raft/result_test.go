package raft_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// A storedResults machine answers each command with the value that it stores under that key.
type storedResults struct {
	recorder
	values map[string][]byte
}

func (m *storedResults) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = m.values[string(commands[i].Data)]
	}
	return nil
}

func TestResultIsTheSameOnEveryNode(t *testing.T) {
	simulate(t, noFaults, raft.Config{Voters: abc}, func(t *testing.T, s *simulatedGroup) {
		for _, name := range abc {
			m := &storedResults{values: map[string][]byte{"key": []byte("value"), "empty": {}}}
			s.nodes[name] = must(raft.Start(raft.Config{Transport: s.Join(name), Storage: raft.NewMemoryStorage(), StateMachine: m, Voters: abc}))
			s.states[name] = &m.recorder
		}
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		for _, name := range abc {
			n := s.nodes[name]
			session := must(n.NewSession(ctx))
			require.Nil(t, must(n.Propose(ctx, []byte("missing"))), name)
			require.Nil(t, must(session.Propose(ctx, []byte("missing"))), name)
			clear(must(n.Propose(ctx, []byte("key"))))
			clear(must(session.Propose(ctx, []byte("key"))))
			require.Equal(t, "value", string(must(n.Propose(ctx, []byte("key")))), name)
		}
		require.Nil(t, must(s.connect("client", "a").Propose(ctx, []byte("missing"))))

		require.NoError(t, s.nodes["a"].TransferLeadership(ctx, "a"))
		require.NotNil(t, must(s.nodes["a"].Propose(ctx, []byte("empty"))), "a single node can tell empty from missing")
	})
}

func TestNilResultOfASessionIsNilAfterASnapshot(t *testing.T) {
	simulate(t, noFaults, raft.Config{}, func(t *testing.T, s *simulatedGroup) {
		ctx, cancel := timeout(s, time.Minute)
		defer cancel()
		config := raft.Config{Transport: s.Join("a"), Storage: raft.NewMemoryStorage(), StateMachine: &storedResults{}, Voters: []string{"a"}}
		n := must(raft.Start(config))
		id := raft.CommandID{Session: must(n.NewSession(ctx)).ID(), Seq: 1, Lowest: 1}
		require.Nil(t, must(n.ProposeOnce(ctx, id, []byte("missing"))))
		require.NoError(t, n.Snapshot(ctx))
		require.NoError(t, n.Close())

		n = must(raft.Start(config))
		defer n.Close()
		require.Nil(t, must(n.ProposeOnce(ctx, id, []byte("missing"))))
	})
}
