//go:build unix

package pbft_test

import (
	"context"
	"crypto/ed25519"
	"encoding/binary"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/tcp"
)

// A counter gives each command the next number.
type counter struct{ count uint64 }

func (c *counter) next() []byte {
	c.count++
	return binary.BigEndian.AppendUint64(nil, c.count)
}

func (c *counter) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = c.next()
	}
	return nil
}

func (c *counter) Snapshot() (func(io.Writer) error, error) {
	count := c.count
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, count) }, nil
}

func (c *counter) Restore(r io.Reader) error { return binary.Read(r, binary.BigEndian, &c.count) }

func startParley(b *testing.B, stopPrimary bool) proposeFunc {
	authority, err := tcp.NewAuthority()
	require.NoError(b, err)
	group := pbft.Group{Name: "bench", Members: map[string]ed25519.PublicKey{}, Clients: map[string]ed25519.PublicKey{}}
	keys, transports := map[string]ed25519.PrivateKey{}, map[string]*tcp.Transport{}
	join := func(name string, list map[string]ed25519.PublicKey) {
		credentials, err := authority.Issue(name)
		require.NoError(b, err)
		config := tcp.Config{Resolve: func(name string) (string, error) { return transports[name].Addr().String(), nil }}
		config.TLS, err = credentials.TLS()
		require.NoError(b, err)
		transports[name], err = tcp.Listen(name, "127.0.0.1:0", config)
		require.NoError(b, err)
		b.Cleanup(func() { transports[name].Close() })
		list[name], keys[name], err = ed25519.GenerateKey(nil)
		require.NoError(b, err)
	}
	join("client", group.Clients)
	for i := range rune(members) {
		join(string('a'+i), group.Members)
	}
	nodes := map[string]*pbft.Node{}
	for name := range group.Members {
		log, err := wal.Open(b.TempDir(), wal.Config{})
		require.NoError(b, err)
		b.Cleanup(func() { log.Close() })
		nodes[name], err = pbft.Start(pbft.Config{Group: group, Key: keys[name], Transport: transports[name], Storage: log, StateMachine: new(counter)})
		require.NoError(b, err)
		b.Cleanup(func() { require.NoError(b, nodes[name].Close()) })
	}
	for _, node := range nodes {
		require.NoError(b, node.Ready(b.Context()))
	}
	if primary := nodes["a"].Status().Primary; stopPrimary {
		require.NoError(b, nodes[primary].Close())
		require.NoError(b, transports[primary].Close())
	}
	client, err := pbft.Connect(transports["client"], group, keys["client"])
	require.NoError(b, err)
	b.Cleanup(func() { client.Close() })
	return func(ctx context.Context, command []byte) error {
		_, err := client.Propose(ctx, command)
		return err
	}
}
