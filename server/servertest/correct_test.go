package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

func TestCorrectServicesPass(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	for _, service := range []struct {
		name  string
		start func(server.Config) (servertest.Node, error)
	}{
		{"json", variant{}.start},
		{"gob", variant{encoding: "gob"}.start},
		{"binary", variant{encoding: "binary"}.start},
		{"lock", variant{holdsLock: true}.start},
		{"slow snapshots", variant{slowness: 100 * time.Millisecond, onlyKeys: true}.start},
		{"snapshots that wait for Apply", startWaiting(waitForApply)},
		{"impatient", startImpatient},
		{"local results", startWithLocalResults},
		{"durable", startDurable},
		{"lazy deletion", startLazy},
		{"leases", startLeading},
	} {
		t.Run(service.name, func(t *testing.T) {
			sim.Seeds(t, 3, func(t *testing.T, seed uint64) { servertest.Run(t, seed, service.start) })
		})
	}
}

// startImpatient starts a service that proposes during its start, and has a task that returns an
// uncertain answer.
func startImpatient(config server.Config) (servertest.Node, error) {
	node, err := startKeySet(config, newKeySet())
	if err != nil {
		return node, err
	}
	s := node.Server
	propose := func(ctx context.Context, command string) error {
		ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
		defer cancel()
		if _, err := s.Propose(ctx, []byte(command)); errors.Is(err, raft.ErrUncertain) && ctx.Err() == nil && !errors.Is(err, raft.ErrClosed) {
			return err
		}
		return nil
	}
	s.Go(func(ctx context.Context) error {
		for range 20 {
			select {
			case <-ctx.Done():
				return nil
			case <-time.After(500 * time.Millisecond):
			}
			if err := propose(ctx, "tick"); err != nil {
				return err
			}
		}
		return nil
	})
	return node, propose(context.Background(), "start")
}

// A signingSet puts the name of its node into the results of commands without a session.
type signingSet struct {
	*keySet
	node string
}

func (s signingSet) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = []byte(s.node)
	}
	return s.keySet.Apply(commands)
}

func startWithLocalResults(config server.Config) (servertest.Node, error) {
	keys := newKeySet()
	node, err := startWith(config, signingSet{keys, config.Name})
	node = withKeys(node, keys)
	node.Write = func(ctx context.Context, key string) error {
		_, err := node.Server.Node.Propose(ctx, []byte(key))
		return err
	}
	node.Check = func() error { return nil }
	return node, err
}

// A durableSet has all optional methods. It loses its state in a crash, which a durable machine may.
type durableSet struct {
	*keySet
	asked *bool
}

func (s durableSet) Applied() (uint64, error) {
	*s.asked = true
	return 0, nil
}

func (durableSet) Result(uint64) ([]byte, error)                 { return nil, raft.ErrResultDropped }
func (durableSet) Checkpoint(uint64) error                       { return nil }
func (durableSet) Query(context.Context, []byte) ([]byte, error) { return []byte("answer"), nil }

func startDurable(config server.Config) (servertest.Node, error) {
	state := durableSet{newKeySet(), new(bool)}
	node, err := startWith(config, state)
	if err == nil && !*state.asked {
		err = errors.New("the node has not called Applied")
	}
	return withKeys(node, state.keySet), err
}

func TestDurableMachineIsChecked(t *testing.T) {
	failure := servertest.Failure(t, 1, func(config server.Config) (servertest.Node, error) {
		node, err := startDurable(config)
		node.Check = func() error { return errors.New("no invariant holds") }
		return node, err
	})
	require.Regexp(t, `Check fails on n\d after command \d+: no invariant holds`, failure)
}

func TestWrongAnswerOfDoIsReported(t *testing.T) {
	failure := servertest.Failure(t, 1, withMistake(func(node *servertest.Node, _ *keySet) {
		node.Do = func(context.Context, *rand.Rand) error { return errors.New("a wrong price") }
	}))
	require.Regexp(t, `Do fails on n\d: a wrong price`, failure)
}

func TestNowReadsTheClockOfTheNode(t *testing.T) {
	failure := servertest.Failure(t, 1, withMistake(func(node *servertest.Node, _ *keySet) {
		s := node.Server
		node.Check = func() error { return fmt.Errorf("the clock is ahead by %v", time.Until(s.Now())) }
	}))
	require.Regexp(t, `the clock is ahead by [\d.]+ms`, failure)
}

// takeTime lets virtual time pass while a slow service writes or restores a snapshot.
func (v variant) takeTime() { time.Sleep(v.slowness) }
