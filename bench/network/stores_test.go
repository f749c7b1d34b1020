//go:build linux

package network

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/bench/internal/wan"
)

const smallSize, largeSize = 100, 60_000

var lastKey atomic.Int64

// write returns an operation that writes a new key.
func write(c client, size int) operation {
	value := string(randomBytes(size))
	return func() error { return c.Put(fmt.Sprint("key-", lastKey.Add(1)), value) }
}

func read(c client) operation { return func() error { return c.Get(firstKey) } }

// compareInTurn measures one link after the other, so that fewer processes compete with the forwarding
// of packets.
func compareInTurn(b *testing.B, links []wan.Shape, measure func(leader, follower client, s *site) figures) {
	for _, link := range links {
		compareStores(b, []wan.Shape{link}, measure)
	}
}

// compareStores measures stores without a fault, and adds by how much their terms have grown.
func compareStores(b *testing.B, links []wan.Shape, measure func(leader, follower client, s *site) figures) {
	table[store]{3, links, stores, func(clients store, s *site) (figures, error) {
		leader, before, err := clients.leader()
		if err != nil {
			return nil, err
		}
		f := measure(clients[leader], clients[(leader+1)%len(clients)], s)
		_, after, err := clients.leader()
		f["elections"] = float64(after - before)
		return f, err
	}}.run(b)
}

// BenchmarkSmallCommands writes and reads values of 100 bytes, one at a time. The times are medians of
// seven commands, in round trips. For Raft, the least is 1 on the leader and 2 on a follower. For
// parley-ap, it is 2 for a write and 1 for a read. The bytes are all that the cluster sends while its
// leader gets 20 writes a second, so they include heartbeats and pings. The links run one after
// the other.
func BenchmarkSmallCommands(b *testing.B) {
	compareInTurn(b, allLinks, func(leader, follower client, s *site) figures {
		const writes = 40
		roundTrips := func(op operation) float64 { return inSequence(7, op).medianIn(s.Shape().RoundTrip) }
		return figures{
			"write-on-leader":   roundTrips(write(leader, smallSize)),
			"write-on-follower": roundTrips(write(follower, smallSize)),
			"read-on-leader":    roundTrips(read(leader)),
			"read-on-follower":  roundTrips(read(follower)),
			"bytes/write":       s.bytesOf(func() { atIntervals(writes, time.Second/20, write(leader, smallSize)) }) / writes,
		}
	})
}

// BenchmarkLargeWrites writes one value of 60 kB a second on the leader, for 20 s. A failure counts as
// infinitely slow for the median of the round trips. The least bytes are 120k, because two nodes need a
// copy.
func BenchmarkLargeWrites(b *testing.B) {
	compareStores(b, allLinks, func(leader, _ client, s *site) figures {
		const writes = 20
		var o *outcomes
		bytes := s.bytesOf(func() { o = atIntervals(writes, time.Second, write(leader, largeSize)) })
		return figures{"round-trips": o.medianIn(s.Shape().RoundTrip), "failures": float64(o.failures), "bytes/write": bytes / writes}
	})
}

// BenchmarkFullLink lets 16 clients of the leader write values of 60 kB as fast as they can. After 5 s,
// it measures for 8 s which share of a link the acknowledged values take. The headers of TCP and IP leave
// 96%, but acknowledgements come in bursts, so a run can show more. Failures and elections count from the
// start, when TCP is in slow start and Parley opens its connections for large bodies. The links run
// one after the other.
func BenchmarkFullLink(b *testing.B) {
	compareInTurn(b, []wan.Shape{narrow(near), narrow(middle), narrow(far)}, func(leader, _ client, s *site) figures {
		const period = 8 * time.Second
		l := startLoad(16, write(leader, largeSize))
		time.Sleep(5 * time.Second)
		writes := l.successesIn(period)
		l.stop()
		return figures{"%-of-link": s.percentOfLink(writes*largeSize, period), "failures": float64(l.failures.Load())}
	})
}

// BenchmarkRecovery silently drops all packets from and to the leader for 5 s. A client begins a write
// every 100 ms. The failover lasts from the cut until a write on another node succeeds. The return lasts
// from the end of the cut until a write on the old leader succeeds. The limit for each is 20 s.
func BenchmarkRecovery(b *testing.B) {
	table[store]{3, []wan.Shape{near, middle, far, lossy(middle)}, stores, func(clients store, s *site) (figures, error) {
		const cut = 5 * time.Second
		leader, _, err := clients.leader()
		if err != nil {
			return nil, err
		}
		s.Isolate(leader)
		failover := make(chan time.Duration)
		go func() { failover <- timeUntil(write(clients[(leader+1)%len(clients)], smallSize)) }()
		time.Sleep(cut)
		s.Heal()
		back := timeUntil(write(clients[leader], smallSize))
		return figures{"failover-s": (<-failover).Seconds(), "return-s": back.Seconds()}, nil
	}}.run(b)
}
