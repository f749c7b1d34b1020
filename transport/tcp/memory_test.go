package tcp

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

func unlimitedMemory() *memoryAccount {
	return &memoryAccount{budget: &memoryBudget{limit: math.MaxInt64}, member: new(atomic.Bool)}
}

// smallLimits keeps the tests of the limits quick.
var smallLimits = Config{
	MaxMessage: 256 << 10, MaxMemory: 16 << 20,
	KeepAlive: time.Hour, StallTimeout: time.Hour, maxStall: 100 * time.Millisecond,
}

// connectSlowPeer returns the stream for small bodies of a peer that never reads large ones.
func connectSlowPeer(t *testing.T, node *Transport, name string) *rawPeer {
	t.Helper()
	h := validHello()
	h.name = name
	small := connectRaw(t, node, h)
	h.large = true
	connectRaw(t, node, h)
	return small
}

// requestMany sends n empty requests in one write.
func (p *rawPeer) requestMany(n int, service string) {
	p.t.Helper()
	var frames []byte
	for slot := range uint64(n) {
		frames = appendFrame(frames, header{kind: kindRequest, id: 1<<slotBits | slot}, service, nil, true)
	}
	p.write(frames)
}

// waitUntilAnswered waits until the node has read a number of requests and holds none of them.
func waitUntilAnswered(t *testing.T, node *Transport, name string, requests int) {
	t.Helper()
	p := (*node.peers.Load())[name]
	poll(t, "all requests are answered", func() bool {
		return p.count.requestsIn.Load() == uint64(requests) && p.requests.count.Load() == 0
	})
}

func servePages(node *Transport, size int) (stop func()) {
	return node.Serve("page", func(context.Context, string, []byte) ([]byte, error) { return make([]byte, size), nil })
}

func requireNoMemoryHeld(t *testing.T, node *Transport) {
	t.Helper()
	require.NoError(t, node.Close())
	require.Zero(t, node.Stats().Memory)
	for name, p := range *node.peers.Load() {
		require.Zero(t, p.memory.used.Load(), name)
	}
}

func TestSlowPeerGetsAnErrorAndDelaysNothing(t *testing.T) {
	node := listenPlain(t, "node", smallLimits)
	stop := servePages(node, 256<<10)
	slow := connectSlowPeer(t, node, "slow")
	slow.requestMany(200, "page")
	waitUntilAnswered(t, node, "slow", 200)
	require.LessOrEqual(t, node.Stats().Memory, smallLimits.MaxMemory/2)
	f := slow.next()
	for f.kind != kindResponse || f.status != statusOverflow {
		f = slow.next()
	}
	require.Contains(t, string(f.body), "MaxMemory (16777216)")

	other := listenPlain(t, "other", Config{Resolve: resolveTo(node)})
	for range 20 {
		page, err := other.Call(t.Context(), "node", "page", nil)
		require.NoError(t, err)
		require.Len(t, page, 256<<10)
	}
	stop() // would wait for an hour if it waited for the peer
	requireNoMemoryHeld(t, node)
}

// ErrOverflow promises that the handler has not run, so callers repeat such a request.
func TestResponseWithoutRoomIsNoOverflow(t *testing.T) {
	for _, full := range []string{"server", "caller"} {
		nodes := map[string]*Transport{"server": listenPlain(t, "server", smallLimits)}
		config := smallLimits
		config.Resolve = resolveTo(nodes["server"])
		nodes["caller"] = listenPlain(t, "caller", config)
		nodes["server"].Serve("page", func(context.Context, string, []byte) ([]byte, error) {
			nodes[full].memory.used.Add(config.MaxMemory)
			return make([]byte, 256<<10), nil
		})
		_, err := nodes["caller"].Call(t.Context(), "server", "page", nil)
		require.ErrorIs(t, err, transport.ErrUnreachable)
		require.NotErrorIs(t, err, transport.ErrOverflow)
		require.False(t, errors.As(err, new(interface{ NotSent() bool })))
		require.ErrorContains(t, err, fmt.Sprintf("the handler has run, but node %q has no room for the response in its MaxMemory", full))
		if full == "server" {
			_, err = nodes["caller"].Call(t.Context(), "server", "page", nil)
			require.ErrorIs(t, err, transport.ErrOverflow, "the handler does not run again in vain")
			_, err = nodes["caller"].Call(t.Context(), "server", "other", nil)
			require.ErrorIs(t, err, transport.ErrNoService)
		}
	}
}

func TestFullNodeRefusesLargeBodiesAndServesSmallOnes(t *testing.T) {
	var other *Transport
	config := smallLimits
	config.Resolve = func(string) (string, error) { return other.Addr().String(), nil }
	node := listenPlain(t, "node", config)
	node.Serve("echo", echo)
	sizes := make(chan int, 2)
	node.Receive("s", func(_ string, body []byte) { sizes <- len(body) })
	other = listenPlain(t, "other", Config{Resolve: resolveTo(node)})
	node.memory.used.Add(smallLimits.MaxMemory)

	large := make([]byte, 256<<10)
	_, err := other.Call(t.Context(), "node", "echo", large)
	require.ErrorIs(t, err, transport.ErrOverflow)
	require.ErrorContains(t, err, "MaxMemory")
	require.ErrorContains(t, node.Send("other", "s", large), "MaxMemory")
	require.NoError(t, other.Send("node", "s", large))
	require.NoError(t, other.Send("node", "s", large[:30_000]), "follows on the stream for large bodies")
	require.Equal(t, 30_000, <-sizes)
	_, err = other.Call(t.Context(), "node", "echo", large[:30_000])
	require.NoError(t, err)

	node.memory.used.Add(-smallLimits.MaxMemory)
	_, err = other.Call(t.Context(), "node", "echo", large)
	require.NoError(t, err)
	requireNoMemoryHeld(t, node)
}

func TestClientsLeaveMemoryForMembers(t *testing.T) {
	for name, take := range map[string]func(p *rawPeer){
		"unread responses": func(p *rawPeer) { p.requestMany(10, "page") },
		"running handlers": func(p *rawPeer) { p.requestMany(500, "wait") },
		"unfinished messages": func(p *rawPeer) {
			p.write(appendFrame(nil, header{kind: kindMessage}, "s", make([]byte, 256<<10), true)[:1000])
		},
	} {
		t.Run(name, func(t *testing.T) {
			member := listenPlain(t, "member", smallLimits)
			member.Serve("echo", echo)
			config := smallLimits
			config.Resolve, config.flushTime = resolveTo(member), time.Millisecond
			node := listenPlain(t, "node", config)
			servePages(node, 256<<10)
			node.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, nil
			})
			_, err := node.Call(t.Context(), "member", "echo", nil)
			require.NoError(t, err)

			for i := range 50 {
				h := validHello()
				h.name = fmt.Sprint("client-", i)
				take(connectRaw(t, node, h)) // without a stream for large bodies, so the kernel takes none
			}
			poll(t, "the clients hold over half of the memory", func() bool { return node.Stats().Memory > config.MaxMemory/2 })
			for range 10 {
				_, err = node.Call(t.Context(), "member", "echo", make([]byte, 256<<10))
				require.NoError(t, err)
			}
			requireNoMemoryHeld(t, node)
		})
	}
}

func TestMessagesToManySlowPeersAreLimitedTogether(t *testing.T) {
	config := smallLimits
	config.Resolve = func(name string) (string, error) { return name, nil }
	config.DialTimeout, config.flushTime = time.Minute, time.Millisecond
	config.Dial = func(ctx context.Context, _ string) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	node := listenPlain(t, "node", config)
	body, accepted := make([]byte, 256<<10), 0
	for i := range 100 {
		for node.Send(fmt.Sprint("peer-", i), "s", body) == nil {
			accepted += len(body)
		}
	}
	require.Greater(t, int64(accepted), config.MaxMemory/2)
	require.LessOrEqual(t, int64(accepted), config.MaxMemory)
	requireNoMemoryHeld(t, node)
}

func TestClientsLeavePlacesForMembers(t *testing.T) {
	addresses := map[string]string{}
	config := Config{MaxPeers: 3, Resolve: func(name string) (string, error) { return addresses[name], nil }}
	nodes := map[string]*Transport{}
	for _, name := range []string{"node", "a", "b", "c", "client-1", "client-2"} {
		nodes[name] = listenPlain(t, name, config)
		nodes[name].Serve("echo", echo)
		addresses[name] = nodes[name].Addr().String()
	}
	call := func(from, to string) error {
		_, err := nodes[from].Call(t.Context(), to, "echo", nil)
		return err
	}
	require.NoError(t, call("node", "a"))
	require.NoError(t, call("client-1", "node"))
	require.NoError(t, call("client-2", "node"))

	require.NoError(t, call("b", "node"), "a member that connects first")
	require.NoError(t, call("node", "b"))
	require.NoError(t, call("node", "c"), "a member that the node dials")
	var known []string
	for _, p := range nodes["node"].Stats().Peers {
		known = append(known, p.Name)
	}
	require.Equal(t, []string{"a", "b", "c"}, known)
	poll(t, "a client is told the limit", func() bool {
		err := call("client-1", "node")
		require.Error(t, err)
		return errors.Is(err, errRefused)
	})
}
