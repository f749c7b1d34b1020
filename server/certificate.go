package server

import (
	"context"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
)

// A node whose certificate is invalid keeps its open connections, but gets no new ones. As a leader
// it would keep every node out of the group that restarts or is added. So it hands over to a voter
// whose certificate is valid. A gossip value tells which those are, so that the leadership stays in
// place if all certificates end together.

const (
	certificateKey   = valuePrefix + "tls"
	invalid          = "invalid"
	certificateCheck = 10 * time.Second
)

// watchCertificate runs until ctx ends.
func (s *Server) watchCertificate(ctx context.Context) {
	for wait.Slept(ctx, certificateCheck) {
		if s.Transport.Certificate().Problem == nil {
			_ = s.Cluster.Set(certificateKey, "") // fails only if gossip has ended
			continue
		}
		if s.Cluster.Set(certificateKey, invalid) != nil {
			continue // the other nodes would hand the leadership back
		}
		for node := range s.Host.Nodes() {
			if node.Status().Role == raft.Leader {
				s.handOver(ctx, node)
			}
		}
	}
}

// handOver gives the leadership of a group to a healthy voter with a valid certificate, if there is one.
func (s *Server) handOver(ctx context.Context, node *raft.Node) {
	ctx, cancel := context.WithTimeout(ctx, certificateCheck)
	defer cancel()
	health, err := node.Health(ctx)
	if err != nil {
		return
	}
	valid := map[string]bool{}
	for m := range s.Cluster.Members() {
		valid[m.Name] = m.Value(certificateKey) == ""
	}
	for _, m := range health.Members {
		if m.Voter && m.Problem == "" && valid[m.Node] && m.Node != s.config.Name {
			err := node.TransferLeadership(ctx, m.Node)
			s.config.Logger.Warn("server: handing over the leadership, because the certificate of this node is invalid",
				"group", node.Status().Group, "to", m.Node, "error", err)
			return
		}
	}
}
