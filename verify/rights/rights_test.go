// Package rights checks the table of SECURITY.md, which says what a non-member can do in each
// protocol, and what a client's certificate permits. Packages raft and raft/lease test their own rows.
package rights

import (
	"context"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// An attempt starts a protocol whose only member is "member", and lets another node do something
// with it. It returns nil if that has worked.
type attempt func(ctx context.Context, t *testing.T, member, other transport.Transport) error

var attempts = map[string]attempt{
	"quorum: write a key":        writeKey,
	"quorum: change the members": changeMembers,
	"pubsub: delete a topic":     deleteTopic,
	"cache: read a key":          readCachedKey,
	"gossip: join":               joinGossip,
	"replicate: read a value":    readValue,
	"shared: take tokens":        takeTokens,
}

func TestOnlyAllowStopsANonMember(t *testing.T) {
	for name, try := range attempts {
		t.Run(name+" without Allow", func(t *testing.T) {
			member, other := connect(t, nil)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.NoError(t, try(ctx, t, member, other))
		})
		t.Run(name+" with Allow", func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			member, other := connect(t, func(string, string, bool) bool {
				time.AfterFunc(time.Second, cancel) // some protocols wait for their peers until ctx ends
				return false
			})
			err := try(ctx, t, member, other)
			require.Error(t, err)
			peers := member.Stats().Peers
			require.NotZero(t, peers[len(peers)-1].Denied)
			if name != "gossip: join" { // a node does not learn what has become of a one-way message
				require.ErrorIs(t, err, transport.ErrDenied)
			}
		})
	}
}

func TestClientsWorkWithTheirCertificate(t *testing.T) {
	for name, try := range map[string]attempt{
		"raft": propose, "lease": acquire, "pubsub": deleteTopic, "quorum": writeKey, "cache": readCachedKey,
	} {
		t.Run(name, func(t *testing.T) {
			nodes := listenWithTLS(t, nil, "member")
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			require.NoError(t, try(ctx, t, nodes["member"], nodes["other"]))
			require.Zero(t, denied(nodes["member"]))
		})
	}
}

func TestClientDoesNotJoinTheGossip(t *testing.T) {
	nodes := listenWithTLS(t, nil, "member")
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	require.ErrorIs(t, joinGossip(ctx, t, nodes["member"], nodes["other"]), context.DeadlineExceeded)
	require.Eventually(t, func() bool { return denied(nodes["member"]) > 0 }, time.Minute, time.Millisecond)
}

func TestWhoCanLeadARaftNode(t *testing.T) {
	lockOut := func(peer, _ string, _ bool) bool { return peer != "removed" } // as in docs/tls.md
	for name, test := range map[string]struct {
		sender string
		voters []string
		allow  func(string, string, bool) bool
		leads  bool
	}{
		"client":                          {sender: "other", voters: []string{"member"}},
		"client of an empty node":         {sender: "other"},
		"removed node":                    {sender: "removed", voters: []string{"member"}, leads: true},
		"removed node that is locked out": {sender: "removed", voters: []string{"member"}, allow: lockOut},
	} {
		t.Run(name, func(t *testing.T) {
			nodes := listenWithTLS(t, test.allow, "member", "removed")
			node := startRaft(t, nodes["member"], test.voters...)
			const term = 100
			heartbeat := []byte{2, 0, 3, 0, term}
			require.NoError(t, nodes[test.sender].Send("member", "raft", heartbeat))
			require.Eventually(t, func() bool { return node.Status().Term >= term || denied(nodes["member"]) > 0 }, time.Minute, time.Millisecond)
			require.Equal(t, test.leads, node.Status().Term >= term)
		})
	}
}

// listenWithTLS starts transports for some nodes, and for "other" with the certificate of a client.
func listenWithTLS(t *testing.T, allow func(string, string, bool) bool, names ...string) map[string]*tcp.Transport {
	authority, nodes := must(tcp.NewAuthority()), map[string]*tcp.Transport{}
	resolve := func(name string) (string, error) { return nodes[name].Addr().String(), nil }
	listen := func(name string, credentials tcp.Credentials) {
		nodes[name] = closing(t, must(tcp.Listen(name, "127.0.0.1:0", tcp.Config{TLS: must(credentials.TLS()), Resolve: resolve, Allow: allow})))
	}
	for _, name := range names {
		listen(name, must(authority.Issue(name)))
	}
	listen("other", must(authority.IssueClient("other")))
	return nodes
}

func denied(node *tcp.Transport) (n uint64) {
	for _, peer := range node.Stats().Peers {
		n += peer.Denied
	}
	return n
}

func startRaft(t *testing.T, node transport.Transport, voters ...string) *raft.Node {
	return closing(t, must(raft.Start(raft.Config{Transport: node, Storage: raft.NewMemoryStorage(), StateMachine: emptyMachine{}, Voters: voters})))
}

func propose(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	startRaft(t, member, "member")
	_, err := must(raft.Connect(other, "member")).Propose(ctx, make([]byte, 100<<10))
	return err
}

func acquire(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	host := closing(t, must(raft.NewHost(raft.HostConfig{Transport: member})))
	closing(t, must(lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{"member"}})))
	held, err := closing(t, must(lease.Connect(other, "member"))).Acquire(ctx, "job")
	if err == nil {
		held.Release()
	}
	return err
}

func connect(t *testing.T, allow func(string, string, bool) bool) (member, other *tcp.Transport) {
	nodes := map[string]*tcp.Transport{}
	resolve := func(name string) (string, error) { return nodes[name].Addr().String(), nil }
	nodes["member"] = closing(t, must(tcp.Listen("member", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve, Allow: allow})))
	nodes["other"] = closing(t, must(tcp.Listen("other", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve})))
	return nodes["member"], nodes["other"]
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func closing[T io.Closer](t *testing.T, value T) T {
	t.Cleanup(func() { _ = value.Close() })
	return value
}

func onlyMember() *ring.Ring { return must(ring.New(ring.Config{}, ring.Node{Name: "member"})) }

func startStore(t *testing.T, node transport.Transport) *quorum.Store {
	return closing(t, must(quorum.Start(quorum.Config{Transport: node, Ring: onlyMember(), Storage: quorum.NewMemory(), N: 1})))
}

func writeKey(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	require.NoError(t, startStore(t, member).Ready(ctx))
	client := startStore(t, other)
	if err := client.Ready(ctx); err != nil {
		return err
	}
	_, err := client.Put(ctx, "key", []byte("value"), quorum.Version{})
	return err
}

func changeMembers(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	require.NoError(t, startStore(t, member).Ready(ctx))
	return startStore(t, other).Reconfigure(ctx, quorum.Epoch{Number: 2, Nodes: []ring.Node{{Name: "other"}}})
}

func deleteTopic(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	log := closing(t, must(pubsub.OpenLog(t.TempDir(), pubsub.LogConfig{})))
	must(log.Append(ctx, "orders", "", nil))
	t.Cleanup(must(pubsub.Serve(member, log)))
	return closing(t, must(pubsub.Connect(other, "member"))).DeleteTopic(ctx, "orders")
}

func readCachedKey(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	start := func(node transport.Transport, loadError error) *cache.Cache {
		load := func(context.Context, string) ([]byte, error) { return []byte("secret"), loadError }
		return closing(t, must(cache.Start(cache.Config{Transport: node, Members: []string{"member"}, Load: load, TTL: time.Minute})))
	}
	start(member, nil)
	errNoDatabase := errors.New("this node has no database")
	reader := start(other, errNoDatabase)
	_, err := reader.Get(ctx, "key")
	if errors.Is(err, errNoDatabase) { // a check of the member was denied before the read
		require.Contains(t, reader.Stats().Unreachable["member"], `permission denied for node "other"`)
		return transport.ErrDenied
	}
	return err
}

func joinGossip(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	start := func(node transport.Transport) *gossip.Cluster {
		return closing(t, must(gossip.Start(gossip.Config{Transport: node, Seeds: []string{"member"}})))
	}
	start(member)
	return start(other).Ready(ctx)
}

func readValue(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	start := func(node transport.Transport) *replicate.Store[*crdt.GCounter] {
		config := replicate.Config{Transport: node, Service: "views", Peers: []string{"member"}, Storage: raft.NewMemoryStorage()}
		return closing(t, must(replicate.Start(crdt.NewGCounter, config)))
	}
	require.NoError(t, start(member).Update(ctx, "/home", func(n *crdt.GCounter) { n.Add(1) }))
	copied := start(other)
	if err := copied.Ready(ctx); err != nil {
		return err
	}
	return copied.View(ctx, "/home", func(n *crdt.GCounter) { require.EqualValues(t, 1, n.Value()) })
}

func takeTokens(ctx context.Context, t *testing.T, member, other transport.Transport) error {
	start := func(node transport.Transport) *shared.Limiter {
		return closing(t, must(shared.Start(shared.Config{Transport: node, Ring: onlyMember(), FailClosed: true})))
	}
	start(member)
	limiter := start(other)
	for { // an owner that has just started grants nothing for a moment
		decision, err := limiter.Take(ctx, "key", 1)
		if decision.Allowed {
			return nil
		}
		if errors.Is(err, transport.ErrDenied) || ctx.Err() != nil {
			return errors.Join(err, ctx.Err())
		}
		<-time.After(10 * time.Millisecond)
	}
}
