package servertest_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// A busySet pauses in Apply for longer than a request waits, and then applies all commands that have come.
type busySet struct {
	*keySet
	next time.Time // it pauses in calls after this time
}

func (s *busySet) Apply(commands []raft.Command) error {
	if time.Now().After(s.next) {
		time.Sleep(7 * time.Second)
		s.next = time.Now()
	}
	return s.keySet.Apply(commands)
}

func TestBusyNodeMayStayReady(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		failure := servertest.Failure(t, seed, func(config server.Config) (servertest.Node, error) {
			state := &busySet{newKeySet(), time.Date(2030, 1, 1, 0, 0, 40, 0, time.UTC)}
			node, err := startWith(config, state)
			return withKeys(node, state.keySet), err
		})
		require.NotContains(t, failure, "invariant 2", "the service may be too slow for other rules, but its readiness is true")
	})
}
