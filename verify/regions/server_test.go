package regions

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// startServer starts a server whose sockets are those of the network.
func (w *network) startServer(name, address string, seeds []string) *server.Server {
	parts := machine.Of(nil)
	parts.Listen = func(_, addr string) (net.Listener, error) {
		return w.listen(net.TCPAddrFromAddrPort(netip.MustParseAddrPort(addr))), nil
	}
	parts.Dial = func(_ context.Context, _, to string) (net.Conn, error) { return w.dial(address, to) }
	certificates := w.t.TempDir()
	issued := must(w.authority.Issue(name))
	for file, pem := range map[string][]byte{"ca.crt": issued.Authority, "tls.crt": issued.Certificate, "tls.key": issued.Key} {
		require.NoError(w.t, os.WriteFile(filepath.Join(certificates, file), pem, 0o600))
	}
	s := must(server.Start(server.Config{
		Cluster:      "test",
		Name:         name,
		Listen:       address,
		Seeds:        seeds,
		Voters:       names,
		Dir:          w.t.TempDir(),
		Certificates: certificates,
		Raft:         raft.Config{StateMachine: fixedResult{}},
		Logger:       slog.New(slog.DiscardHandler),
		Machine:      machine.Simulate(parts),
	}))
	w.closeLater(s.Close)
	return s
}

// startServers starts three servers, of which "a" leads both groups.
func (c *cell) startServers() (servers []*server.Server, stateNodes, leaseNodes []*raft.Node) {
	addresses := []string{"127.0.0.1:7946", "127.0.0.2:7946", "127.0.0.3:7946"}
	for i, name := range names {
		s := c.startServer(name, addresses[i], addresses)
		servers = append(servers, s)
		stateNodes = append(stateNodes, s.Node)
		leaseNodes = append(leaseNodes, s.Leases.Node())
	}
	require.NoError(c.t, servers[0].StartNewCluster())
	c.leadFromA(stateNodes)
	c.leadFromA(leaseNodes)
	return servers, stateNodes, leaseNodes
}

// serverPropose proposes on a follower that holds a lease, and watches all that an operator would.
func serverPropose(c *cell) operation {
	servers, stateNodes, leaseNodes := c.startServers()
	follower := servers[1]
	c.setUp(func(ctx context.Context) error { return errOf(follower.Propose(ctx, []byte("opens the session"))) })
	c.holdLease(follower.Leases)
	c.watchTerm(stateNodes)
	c.watchTerm(leaseNodes)
	c.watchHealth(servers[2].Node)
	for _, s := range servers {
		c.watchMembers(s.Cluster)
		c.watch(700*ms, func() {
			response := httptest.NewRecorder()
			s.Health.Readiness().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/readyz", nil))
			if response.Code != http.StatusOK {
				c.fault("alarm of /readyz", response.Body.String())
			}
		})
	}
	return func(ctx context.Context, i int) error { return errOf(follower.Propose(ctx, c.body(i))) }
}
