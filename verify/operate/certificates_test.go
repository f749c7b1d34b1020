package operate

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// These tests follow docs/tls.md. The folder certs/NAME stands for
// /etc/stock/certs on the machine of a node.

// install copies files to a, b and c, and waits until each node has logged that it uses them. NODE in
// files stands for the name of the node.
func (c *cluster) install(files string) {
	c.Helper()
	loads := func(name string) int {
		return strings.Count(string(must(os.ReadFile(c.path(name+".log")))), "new certificates loaded")
	}
	before := map[string]int{}
	for _, name := range []string{"a", "b", "c"} {
		before[name] = loads(name)
		c.run(0, "", fmt.Sprintf("install -m 600 %s certs/%s", strings.ReplaceAll(files, "NODE", name), name))
	}
	for name := range before {
		require.Eventually(c, func() bool { return loads(name) > before[name] }, timeout, interval, name)
	}
}

// connectWithOldKey returns the transport of the client "app", with open connections to a, b and c.
func (c *cluster) connectWithOldKey() *tcp.Transport {
	app := must(tcp.Listen("app", "127.0.0.1:0", tcp.Config{
		TLS:     must(tcp.LoadTLS(c.path("certs/app"), nil)),
		Resolve: func(name string) (string, error) { return c.nodes[name].peer, nil },
	}))
	c.Cleanup(func() { _ = app.Close() })
	c.awaitCalls(app, transport.ErrNoService)
	return app
}

// awaitCalls waits until calls of an unknown service fail with an error on a, b and c. ErrNoService
// shows that the node accepts the caller.
func (c *cluster) awaitCalls(from *tcp.Transport, want error) {
	c.Helper()
	require.EventuallyWithT(c, func(t *assert.CollectT) {
		for _, name := range []string{"a", "b", "c"} {
			_, err := from.Call(c.Context(), name, "unknown", nil)
			assert.ErrorIs(t, err, want, name)
		}
	}, timeout, interval)
}

// awaitThrownOut waits until no node has a connection with a client, or accepts a new one.
func (c *cluster) awaitThrownOut(client *tcp.Transport) {
	c.Helper()
	require.EventuallyWithT(c, func(t *assert.CollectT) {
		for _, peer := range client.Stats().Peers {
			_, err := client.Call(c.Context(), peer.Name, "unknown", nil)
			assert.ErrorIs(t, err, transport.ErrUnreachable)
			assert.True(t, !peer.Up && (peer.Untrusted || peer.RefusedByPeer), "%+v", peer)
		}
	}, timeout, interval)
}

func TestReplaceTheAuthority(t *testing.T) {
	c := startFilled(t, "raft")
	c.run(0, "", "parley certs -client app; parley certs -dir new a b c; mkdir both; cat certs/authority.crt new/authority.crt > both/authority.crt")
	c.run(0, "", "cp both/authority.crt certs/app") // so that only the nodes can end its connections
	app := c.connectWithOldKey()

	c.install("both/authority.crt")
	c.write("a", 15, 16)
	c.install("new/NODE/node.crt new/NODE/node.key")
	c.write("b", 16, 17)
	c.awaitCalls(app, transport.ErrNoService)
	for _, peer := range app.Stats().Peers {
		require.EqualValues(t, 1, peer.Connects, "no connection ends before the last step")
	}

	c.install("new/authority.crt")
	c.awaitThrownOut(app)
	c.write("c", 17, 18)
	c.run(0, "No problems", "parley status -wait 2m -addr $a,$b,$c")
	c.requireKeys("a", 18)
}

func TestStolenKeyIsLockedOutAtOnce(t *testing.T) {
	c := startFilled(t, "raft")
	c.run(0, "", "parley certs -client app; parley certs -dir new a b c; cat new/authority.crt >> certs/app/authority.crt")
	app := c.connectWithOldKey()

	c.install("new/NODE/*")
	c.awaitThrownOut(app)
	c.run(0, "No problems", "parley status -wait 2m -addr $a,$b,$c")
	c.requireKeys("b", 15)
}

// A deployment may remove -voters after the first start. A node must still return, also without its disk.
func TestNodesReturnWithoutTheFirstVoters(t *testing.T) {
	c := startFilled(t, "raft")
	c.stop("a")
	c.start("", "a")
	c.waitReady("a", "b", "c")
	c.loseDisk("b")
	c.start("", "b")
	c.waitReady("a", "b", "c")
	c.requireKeys("b", 15)
}
