package servertest_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

// A numberingSet answers each key with its number among all keys. It gives a repeated key the same
// number, unless it leaves that to the handlers.
type numberingSet struct {
	*keySet
	forgets bool
}

func (s numberingSet) Apply(commands []raft.Command) error {
	if err := s.keySet.Apply(commands); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, c := range commands {
		name := "number of " + string(c.Data)
		if s.counts[name] == 0 || s.forgets {
			s.counts["last number"]++
			s.counts[name] = s.counts["last number"]
		}
		commands[i].Result = fmt.Append(nil, s.counts[name])
	}
	return nil
}

// startNumbering returns the function for one run of a service whose Do compares the answers to each
// request ID. With localIDs, only the node that has answered a request remembers its ID.
func startNumbering(localIDs bool) func(server.Config) (servertest.Node, error) {
	var answers sync.Map // of all nodes, by request ID
	return func(config server.Config) (servertest.Node, error) {
		state := numberingSet{newKeySet(), localIDs}
		node, err := startWith(config, state)
		var known sync.Map
		handle := func(ctx context.Context, id string) (string, error) {
			if answer, ok := known.Load(id); ok {
				return answer.(string), nil
			}
			answer, err := node.Server.Propose(ctx, []byte(id))
			if err == nil {
				known.Store(id, string(answer))
			}
			return string(answer), err
		}
		node.Do = func(ctx context.Context, r *rand.Rand) error {
			id := fmt.Sprint("request", r.Uint64())
			answer, err := handle(ctx, id)
			if err != nil {
				return nil // a request may fail
			}
			if first, _ := answers.LoadOrStore(id, answer); first != answer {
				return fmt.Errorf("%s gets the answer %s after %s", id, answer, first)
			}
			return nil
		}
		return withKeys(node, state.keySet), err
	}
}

func TestRequestIDsOfOneNodeAreFound(t *testing.T) {
	require.Regexp(t, `request\d+ gets the answer \d+ after \d+(?s:.*)idempotency keys on its own node`, servertest.Failure(t, 1, startNumbering(true)))
}

func TestRepeatedRequestsGetTheSameAnswer(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) { servertest.Run(t, seed, startNumbering(false)) })
}
