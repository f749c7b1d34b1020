package rights

import (
	"context"
	"crypto/ed25519"
	"io"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

type emptyMachine struct{}

func (emptyMachine) Apply([]raft.Command) error { return nil }

func (emptyMachine) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (emptyMachine) Restore(io.Reader) error { return nil }

func TestNonMemberOfPBFTMayOnlySubmitRequests(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var lockedOut atomic.Bool
	keys := map[string]ed25519.PrivateKey{}
	transports := listenWithTLS(t, func(peer, _ string, _ bool) bool { return peer != "other" || !lockedOut.Load() }, "a", "b", "c", "d", "removed")
	addParties := func(names ...string) map[string]ed25519.PublicKey {
		publicKeys := map[string]ed25519.PublicKey{}
		for _, name := range names {
			public, private, err := ed25519.GenerateKey(nil)
			require.NoError(t, err)
			publicKeys[name], keys[name] = public, private
		}
		return publicKeys
	}
	group := pbft.Group{Name: "g", Members: addParties("a", "b", "c", "d"), Clients: addParties("other")}
	nodes := map[string]*pbft.Node{}
	for name := range group.Members {
		nodes[name] = closing(t, must(pbft.Start(pbft.Config{
			Group: group, Key: keys[name], Transport: transports[name], Storage: raft.NewMemoryStorage(), StateMachine: emptyMachine{},
		})))
	}
	client := closing(t, must(pbft.Connect(transports["other"], group, keys["other"])))

	_, err := client.Propose(ctx, nil)
	require.NoError(t, err, "a signed request")

	for name := range group.Members {
		require.Zero(t, denied(transports[name]), "a client needs no one-way message")
	}

	removed := transports["removed"]
	rejected := nodes["a"].Stats().Rejected
	require.NoError(t, removed.Send("a", "pbft/g", nil), "votes are one-way messages")
	_, err = removed.Call(ctx, "a", "pbft-peer/g", nil)
	require.ErrorIs(t, err, transport.ErrDenied, "a fetch of the state")
	require.Greater(t, nodes["a"].Stats().Rejected, rejected, "the message, which was handled before the call")

	lockedOut.Store(true)
	_, err = client.Propose(ctx, nil)
	require.ErrorIs(t, err, transport.ErrDenied)
}
