package admin_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// This file tests that a node must stay if it might not return.

func TestNodeWithAnExpiredCertificateMustStay(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		credentials := must(must(tcp.NewAuthority()).Issue("a"))
		network := closed(t, must(tcp.Listen("a", "", tcp.Config{TLS: must(credentials.TLS()), Listener: must(node.Listen("tcp", ":7946"))})))
		h := newClient(t, admin.Transport("network", network))
		require.Empty(t, h.problems())
		end := h.status().Transports[0].CertificateEnds

		w.SetClock("a", time.Until(end)-49*time.Hour)
		require.Contains(t, h.problems(), "warning network: the certificate of this node ends in 2 days")
		require.Contains(t, h.get("view.json").Body.String(), "The certificate ends in 2 days", "by the clock of the machine")
		require.Equal(t, "yes", h.probe(adminapi.PathCanStop))

		w.SetClock("a", time.Until(end)+time.Second)
		require.Contains(t, h.problems(), "error network: the certificate of this node expired")
		require.Contains(t, h.probe(adminapi.PathCanStop), "no. network: the node might not return")
		require.Equal(t, "yes", h.probe(adminapi.PathReady), "open connections still work")
	})
}

func TestNodeThatCannotLookUpItsSeedsMustStay(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t := w.T()
		w.SetDNS("nodes", "a", "b")
		start := func(name string) *server.Server {
			return closed(t, must(server.Start(server.Config{
				Cluster: "test", Name: name, Voters: []string{"a"}, Seeds: []string{"nodes:7946"}, Dir: "/data", Plaintext: true,
				Raft: raft.Config{StateMachine: machine{}}, Logger: slog.New(slog.DiscardHandler), Machine: w.Join(name),
			})))
		}
		a, b := start("a"), start("b")
		require.NoError(t, b.Cluster.Ready(t.Context()))
		h := newClient(t, admin.Gossip("members", a.Cluster))
		w.FailDNS(true)
		time.Sleep(time.Minute)
		require.Contains(t, h.probe(adminapi.PathCanStop), "might not return, because DNS does not resolve nodes")
		w.FailDNS(false)
		time.Sleep(time.Minute)
		require.Equal(t, "yes", h.probe(adminapi.PathCanStop))
	})
}
