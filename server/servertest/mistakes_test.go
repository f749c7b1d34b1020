package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
)

// withMistake returns a function that starts a node of a wrong service.
func withMistake(change func(node *servertest.Node, keys *keySet)) func(server.Config) (servertest.Node, error) {
	return func(config server.Config) (servertest.Node, error) {
		keys := newKeySet()
		node, err := startKeySet(config, keys)
		if err == nil {
			change(&node, keys)
		}
		return node, err
	}
}

func TestReadWithoutBarrierIsFound(t *testing.T) {
	failure := servertest.Failure(t, 3, withMistake(func(node *servertest.Node, keys *keySet) {
		node.Read = func(_ context.Context, key string) (bool, error) { return keys.has(key), nil }
	}))
	t.Log(failure)
	require.Contains(t, failure, "which was acknowledged before")

	manual, err := os.ReadFile("../../docs/simulation.md")
	require.NoError(t, err)
	lines := strings.Split(failure, "\n")
	require.True(t, strings.Contains(string(manual), lines[0]+"\n"+lines[1]), "the manual shows another output")
}

func TestMistakesAreFound(t *testing.T) {
	for _, test := range []struct {
		name, want string
		slow       bool // found at the end of a run
		mistake    func(node *servertest.Node, keys *keySet)
	}{
		{"a missing field", "a Node needs all of", false, func(node *servertest.Node, _ *keySet) { node.Admin = nil }},
		{"a task that fails", "exits without a fault of its own: no database", false, func(node *servertest.Node, _ *keySet) {
			node.Server.Go(func(context.Context) error { return errors.New("no database") })
		}},
		{"a write only to this node", "invariant 1", false, func(node *servertest.Node, keys *keySet) {
			node.Write = func(_ context.Context, key string) error { return keys.Apply([]raft.Command{{Data: []byte(key)}}) }
		}},
		{"a new cluster at each start", "must not call Server.StartNewCluster", true, func(node *servertest.Node, _ *keySet) {
			_ = node.Server.StartNewCluster() // fails after a restart
		}},
		{"states that differ", "last writer n", true, func(node *servertest.Node, keys *keySet) {
			write := node.Write
			node.Write = func(ctx context.Context, key string) error {
				_ = keys.Apply([]raft.Command{{Data: []byte("last writer " + node.Server.Transport.Local())}})
				return write(ctx, key)
			}
		}},
		{"a false ErrDropped", "whose write has returned raft.ErrDropped", true, func(node *servertest.Node, _ *keySet) {
			write := node.Write
			node.Write = func(ctx context.Context, key string) error {
				err := write(ctx, key)
				if key == "key20" {
					return fmt.Errorf("%w: not really", raft.ErrDropped)
				}
				return err
			}
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			if test.slow && !*plantBugs {
				t.Skip("needs the flag -mutants")
			}
			require.Contains(t, servertest.Failure(t, 2, withMistake(test.mistake)), test.want)
		})
	}
}
