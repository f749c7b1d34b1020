package migrating

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/tcp"
)

func resolve(name string) (string, error) { // for tcp.Config.Resolve
	_, address, _ := strings.Cut(name, "@")
	return address, nil
}

// The test follows "Join by name and address", on real sockets and files. Nodes b and c are told only
// about a. After their restart they must find each other, although a never returns.
func TestMajorityRestartsWithoutTheNodeThatItJoined(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // only a failure takes that long
	defer cancel()
	authority := must(tcp.NewAuthority())
	a, b, c := newMachine(t, authority, "a"), newMachine(t, authority, "b"), newMachine(t, authority, "c")

	a.start(t, a.name)
	for _, m := range []*machine{b, c} {
		m.start(t)
		_, err := m.transport.Call(ctx, a.name, "join", nil)
		require.NoError(t, err)
		require.NoError(t, m.node.Ready(ctx))
	}
	require.EqualValues(t, 1, a.increment(ctx, t))

	for _, m := range []*machine{a, b, c} {
		m.stop()
	}
	b.start(t)
	c.start(t)
	require.EqualValues(t, 2, b.increment(ctx, t))
	require.EqualValues(t, 3, c.increment(ctx, t))
}

// A machine keeps only its name, its certificate, its port and its directory across a restart.
type machine struct {
	name, dir   string
	credentials tcp.Credentials
	socket      *os.File // stays open, so that no other process takes the port

	transport *tcp.Transport
	node      *raft.Node
	stop      func()
}

func newMachine(t *testing.T, authority *tcp.Authority, id string) *machine {
	listener := must(net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}))
	defer listener.Close()
	name := id + "@" + listener.Addr().String()
	m := &machine{name: name, dir: t.TempDir(), credentials: must(authority.Issue(name)), socket: must(listener.File())}
	t.Cleanup(func() { require.NoError(t, m.socket.Close()) })
	return m
}

// start starts a node. Only the first node of a new group has voters.
func (m *machine) start(t *testing.T, voters ...string) {
	transport := must(tcp.Listen(m.name, "", tcp.Config{
		Resolve: resolve, TLS: must(m.credentials.TLS()), Listener: must(net.FileListener(m.socket)),
	}))
	log := must(wal.Open(m.dir, wal.Config{}))
	node := must(raft.Start(raft.Config{Transport: transport, Storage: log, StateMachine: new(counter), Voters: voters}))
	transport.Serve("join", func(ctx context.Context, from string, _ []byte) ([]byte, error) {
		return nil, node.AddVoter(ctx, from)
	})
	m.transport, m.node = transport, node
	m.stop = sync.OnceFunc(func() {
		require.NoError(t, node.Close())
		require.NoError(t, log.Close())
		require.NoError(t, transport.Close())
	})
	t.Cleanup(m.stop)
}

// increment returns the new count. The session applies the command once, even if the leader changes.
func (m *machine) increment(ctx context.Context, t *testing.T) uint64 {
	session, err := m.node.NewSession(ctx)
	require.NoError(t, err)
	result, err := session.Propose(ctx, []byte("increment"))
	require.NoError(t, err)
	return binary.BigEndian.Uint64(result)
}

// A counter is a state machine that counts its commands.
type counter struct{ count uint64 }

func (c *counter) Apply(commands []raft.Command) error {
	for i := range commands {
		c.count++
		commands[i].Result = binary.BigEndian.AppendUint64(nil, c.count)
	}
	return nil
}

func (c *counter) Snapshot() (func(io.Writer) error, error) {
	count := c.count
	return func(w io.Writer) error { return binary.Write(w, binary.BigEndian, count) }, nil
}

func (c *counter) Restore(r io.Reader) error { return binary.Read(r, binary.BigEndian, &c.count) }
