//go:build linux

package network

import (
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"os"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/internal/wan"
	"github.com/parley-go/parley/gossip"
)

// BenchmarkMembership compares gossip with memberlist and its timers for a LAN, on 16 nodes. It first
// waits six minutes for the steady state. In that time Parley closes the connections that only the start
// needed, and each node of memberlist begins to exchange its state every 30 s. It then counts the bytes of
// a quiet node for a minute, which includes two such exchanges for each node. Then it drops all packets
// from and to one node, and measures the time until all others have removed it, at most 20 s. False
// failures are the reports in the seven minutes before that cut. All runs take place at the same time.
func BenchmarkMembership(b *testing.B) {
	warmUp, period := 6*time.Minute, time.Minute // tcp.Config.IdleTimeout is 5 min by default
	if testing.Short() {
		warmUp, period = time.Second, time.Second
	}
	runs, _ := strconv.Atoi(os.Getenv("BENCH_RUNS"))
	links := slices.Repeat([]wan.Shape{far, lossy(middle)}, max(1, runs))
	columns := []column[*members]{{"parley", startGossip}, {"memberlist", startMemberlist}}
	table[*members]{16, links, columns, func(m *members, s *site) (figures, error) {
		m.failures.Store(0)
		time.Sleep(warmUp)
		bytes := s.idleBytes(period) / float64(len(s.Hosts))
		falseFailures := m.failures.Load()
		last := len(s.Hosts) - 1
		s.Isolate(last)
		detection := timeUntil(func() error { return m.agree(last) })
		return figures{"bytes-per-second": bytes, "false-failures": float64(falseFailures), "detection-s": detection.Seconds()}, nil
	}}.run(b)
}

// members is a cluster of gossip or of memberlist.
type members struct {
	sizes    []func() int // of the list of each node
	failures atomic.Int64 // that any node has reported
}

func (m *members) ready() error { return m.agree(len(m.sizes)) }

// agree returns nil if each of the first n nodes lists n members.
func (m *members) agree(n int) error {
	for node, size := range m.sizes[:n] {
		if listed := size(); listed != n {
			return fmt.Errorf("node %d lists %d members instead of %d", node, listed, n)
		}
	}
	return nil
}

func startGossip(t testing.TB, s *site) *members {
	var m members
	for _, h := range s.Hosts {
		cluster, err := gossip.Start(gossip.Config{Transport: s.transport(t, h), Seeds: []string{s.Hosts[0].Name}})
		require.NoError(t, err)
		t.Cleanup(func() { _ = cluster.Close() })
		go func() {
			for e := range cluster.Events(t.Context()) {
				if e.Kind == gossip.Failed {
					m.failures.Add(1)
				}
			}
		}()
		m.sizes = append(m.sizes, func() int { return len(slices.Collect(cluster.Members())) })
	}
	return &m
}

func startMemberlist(t testing.TB, s *site) *members {
	var m members
	for _, h := range s.Hosts {
		config := memberlist.DefaultLANConfig()
		config.Name = h.Name
		config.SecretKey = randomBytes(32)
		config.Logger = log.New(io.Discard, "", 0)
		config.Events = failureCounter{&m.failures}
		require.NoError(t, h.Do(func() error {
			sockets, err := memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{h.IP.String()}, BindPort: peerPort, Logger: config.Logger})
			config.Transport = hostTransport{sockets, h}
			return err
		}))
		list, err := memberlist.Create(config)
		require.NoError(t, err)
		t.Cleanup(func() { _ = list.Shutdown() })
		for _, earlier := range s.Hosts[:len(m.sizes)] { // with one seed, a node can miss a join for 30 s
			go list.Join([]string{peerAddress(earlier)}) // ready checks the result
		}
		m.sizes = append(m.sizes, list.NumMembers)
	}
	return &m
}

// A hostTransport makes memberlist dial from its host.
type hostTransport struct {
	memberlist.Transport
	host *wan.Host
}

func (t hostTransport) DialTimeout(address string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.host.Dial(ctx, address)
}

// A failureCounter is a memberlist.EventDelegate for a cluster that no node leaves on purpose.
type failureCounter struct{ failures *atomic.Int64 }

func (failureCounter) NotifyJoin(*memberlist.Node)    {}
func (failureCounter) NotifyUpdate(*memberlist.Node)  {}
func (c failureCounter) NotifyLeave(*memberlist.Node) { c.failures.Add(1) }
