package admin

import (
	"context"

	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/transport/tcp"
)

// Transport shows the connections to other nodes, and when the certificate of this node ends. The node
// may stop only if it could connect again: its certificate is valid, and its files can be loaded.
func Transport(name string, t *tcp.Transport) Part {
	if t == nil {
		return Part{name: name}
	}
	clock := machine.Clock(t)
	describe := func(_ context.Context, r *report) {
		stats, certificate := t.Stats(), t.Certificate()
		r.add(diagnose.Certificate(certificate, clock())...)
		r.add(diagnose.Connections(t.Local(), stats)...)
		peers := []adminapi.Connection{}
		for _, p := range stats.Peers {
			peers = append(peers, adminapi.Connection{Name: p.Name, Up: p.Up, RTTSeconds: p.RTT.Seconds(), Sent: p.BytesSent, Received: p.BytesReceived})
		}
		r.Transports = append(r.Transports, adminapi.Transport{
			Name: name, Peers: peers, CertificateEnds: certificate.NotAfter, AuthorityEnds: certificate.AuthorityNotAfter,
		})
	}
	return newPart(name, true, source{describe: describe, canStop: describe, clock: clock})
}
