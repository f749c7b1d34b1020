package partitions

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server"
)

func TestServers(t *testing.T) {
	eachPattern(t, func(r *run) {
		servers := r.startServers()
		var clusters []*gossip.Cluster
		var holders leaseHolders
		for place, s := range servers {
			clusters = append(clusters, s.Cluster)
			r.repeat(2*time.Second, func() { r.checkReadyServes(place, s) })
			r.repeat(time.Second, func() { holders.holdLease(r, place, s.Leases) })
		}
		r.watchQuorums(clusters)
		r.breakLinks()

		r.checkMembersHaveHealed(clusters)
		for place, s := range servers {
			if !passesProbe(s) {
				r.violate(allHeals, place, "fails its probe")
			}
			if err := r.serve(s); err != nil {
				r.violate(allHeals, place, "does not serve: %v", err)
			}
		}
		if place, at := holders.latest(); time.Since(at) > healTime {
			r.violate(allHeals, place, "was the last to get the lease, %v ago", time.Since(at))
		}
	})
}

// startServers returns ready servers in the order of their places, with drawn leaders.
func (r *run) startServers() (servers []*server.Server) {
	t := r.T()
	r.SetDNS("nodes", r.names...)
	for _, name := range r.names {
		s := must(server.Start(server.Config{
			Cluster: "test", Name: name, Voters: slices.Sorted(slices.Values(r.names)), Seeds: []string{"nodes:7946"},
			Dir: "/data", Plaintext: true, Machine: r.Join(name),
			Raft: raft.Config{StateMachine: noState{}}, Logger: slog.New(slog.DiscardHandler),
		}))
		t.Cleanup(func() { require.NoError(t, s.Close()) })
		servers = append(servers, s)
	}
	require.NoError(t, servers[0].StartNewCluster())
	time.Sleep(10 * time.Second)
	dice := r.Rand("leaders", r.pattern.String())
	state, leases := dice.IntN(len(servers)), dice.IntN(len(servers))
	require.NoError(t, servers[state].Node.TransferLeadership(r.ctx, r.names[state]))
	require.NoError(t, servers[leases].Leases.Node().TransferLeadership(r.ctx, r.names[leases]))
	return servers
}

// checkReadyServes lets a request fail only if the probe fails just before or after it.
// It accepts a node that serves although its probe fails: docs/known-faults.md#slow-leader
func (r *run) checkReadyServes(place int, s *server.Server) {
	wasReady := passesProbe(s)
	if err := r.serve(s); err != nil && wasReady && passesProbe(s) {
		r.violate(readyServes, place, "has failed: %v", err)
	}
}

func passesProbe(s *server.Server) bool {
	w := httptest.NewRecorder()
	s.Health.Readiness().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz", nil))
	return w.Code == http.StatusOK
}

// serve writes, reads and takes a free lease, as a request does.
func (r *run) serve(s *server.Server) error {
	ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
	defer cancel()
	if _, err := s.Propose(ctx, nil); err != nil {
		return fmt.Errorf("write: %w", err)
	}
	if err := s.Node.Barrier(ctx); err != nil {
		return fmt.Errorf("read: %w", err)
	}
	l, err := s.Leases.TryAcquire(ctx, fmt.Sprint("request/", r.requests.Add(1)))
	if err != nil {
		return fmt.Errorf("lease: %w", err)
	}
	l.Release()
	return nil
}

// leaseHolders knows the latest holder of a lease that all nodes want.
type leaseHolders struct {
	mu    sync.Mutex
	lease *lease.Lease
	place int
	at    time.Time
}

// holdLease waits for the lease, and keeps it for longer than its TTL, unless it is lost.
func (h *leaseHolders) holdLease(r *run, place int, leases *lease.Leases) {
	l, err := leases.Acquire(r.ctx, "job")
	if err != nil {
		return
	}
	defer l.Release()
	h.mu.Lock()
	if h.lease != nil && h.lease.Context().Err() == nil {
		r.violate(oneHolder, place, "has got the lease that %c holds", 'a'+h.place)
	}
	h.lease, h.place, h.at = l, place, time.Now()
	h.mu.Unlock()
	wait.Slept(l.Context(), 20*time.Second)
}

func (h *leaseHolders) latest() (place int, at time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.place, h.at
}

// noState is a state machine without a state.
type noState struct{}

func (noState) Apply([]raft.Command) error { return nil }
func (noState) Restore(io.Reader) error    { return nil }

func (noState) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}
