package behaviour

// This file has bursts of large calls over transport/tcp and transport/mem, on both sides of their
// limits for memory.

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/tcp"
)

// A callBurst is a number of calls between a hub and each of its peers, all at the same time.
type callBurst struct {
	*ledger
	peers, calls      int // calls is for each peer and direction
	request, response []byte
	toHub, fromHub    bool
	callsBack         bool // each handler calls its caller before it returns
}

// drawCallBurst draws a burst with about total bytes, in bodies from smallest to largest.
func drawCallBurst(s *situation, total, smallest, largest int) *callBurst {
	b := &callBurst{ledger: &ledger{situation: s}}
	size := s.size(smallest, largest)
	b.peers = pick(s, 1, 1, 1, 3, 12, 48)
	direction := pick(s, "to the hub", "to the hub", "from the hub", "in both directions")
	b.toHub = direction != "from the hub"
	b.fromHub = direction != "to the hub"
	b.calls = min(max(1, total/size/b.peers), 2000/b.peers)
	b.callsBack = s.chance(0.25)
	b.response = make([]byte, size)
	kind := "responses"
	if b.peers >= 12 && s.chance(0.5) {
		kind = "requests"
		b.request, b.response = b.response, nil
		b.calls = min(b.calls, 2*largest/size) // within MaxQueue
	}
	s.say("a burst of large %s: %d calls with %d KiB %s for each of %d peers", kind, b.calls, size>>10, direction, b.peers)
	s.say("handlers call back %v", b.callsBack)
	return b
}

// serve registers the services of a node. The handler of the burst calls work.
func (b *callBurst) serve(node transport.Transport, work func(context.Context)) (stop func()) {
	node.Serve("ping", func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
	return node.Serve("burst", func(ctx context.Context, from string, _ []byte) ([]byte, error) {
		work(ctx)
		if !b.callsBack {
			return b.response, nil
		}
		_, err := node.Call(ctx, from, "ping", nil)
		return b.response, err
	})
}

// run makes all calls, and returns when they have ended.
func (b *callBurst) run(hub transport.Transport, peers []transport.Transport) {
	var callers sync.WaitGroup
	for _, peer := range peers {
		for range b.calls {
			if b.toHub {
				callers.Go(func() { b.call(peer, hub) })
			}
			if b.fromHub {
				callers.Go(func() { b.call(hub, peer) })
			}
		}
	}
	callers.Wait()
}

// call repeats a call until it succeeds, so that a release that fails calls does the same work as
// one that delays them.
func (b *callBurst) call(from, to transport.Transport) {
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	for attempt := 1; ; attempt++ {
		response, err := from.Call(ctx, to.Local(), "burst", b.request)
		if err == nil {
			b.count("wrong_responses", len(response) != len(b.response))
			return
		}
		b.count("calls_failed", attempt == 1)
		if !rest(ctx, time.Duration(attempt)*100*time.Millisecond) {
			b.cost("calls_hung", 1)
			return
		}
	}
}

// TestTCPBursts runs on real sockets with the default limits.
// It only counts. The handlers return when no further one has started for a while, so a busy
// machine does not spread the burst.
func TestTCPBursts(t *testing.T) {
	realSituations(t, "transport/tcp/bursts", 12, func(_ *testing.T, s *situation) {
		b := drawCallBurst(s, s.size(40<<20, 240<<20), 40<<10, 4<<20)
		var handlers atomic.Int64
		waitForOthers := func(ctx context.Context) {
			for seen := handlers.Add(1); rest(ctx, 100*time.Millisecond) && handlers.Load() != seen; {
				seen = handlers.Load()
			}
		}
		listeners := map[string]net.Addr{}
		config := tcp.Config{Plaintext: true, KeepAlive: time.Minute, HandshakeTimeout: time.Minute}
		config.Resolve = func(name string) (string, error) { return listeners[name].String(), nil }
		var nodes []transport.Transport
		for i := range b.peers + 1 {
			node := started(tcp.Listen(fmt.Sprint("n", i), "127.0.0.1:0", config))
			defer node.Close()
			b.serve(node, waitForOthers)
			listeners[node.Local()] = node.Addr()
			nodes = append(nodes, node)
		}
		b.run(nodes[0], nodes[1:])
	})
}

// TestMemBursts has large requests in flight over transport/mem. Their callers wait for the
// responses, or give up while the handlers keep the requests.
func TestMemBursts(t *testing.T) {
	situations(t, "transport/mem", 12, func(_ *testing.T, s *situation) {
		b := &callBurst{ledger: &ledger{situation: s}, peers: 1, toHub: true, callsBack: s.chance(0.3)}
		b.request = make([]byte, s.size(128<<10, 4<<20))
		b.calls = s.between(200<<20, 400<<20) / len(b.request)
		handlerTime := s.span(time.Millisecond, 10*time.Second)
		givesUp := s.chance(0.25)

		network := mem.NewNetwork()
		hub, peer := started(network.Join("hub")), started(network.Join("peer"))
		defer hub.Close()
		defer peer.Close()
		if givesUp {
			s.say("%d callers of %d KiB give up, one after another", b.calls, len(b.request)>>10)
			b.abandonCalls(peer, hub)
			return
		}
		s.say("a burst of large requests: %d calls with %d KiB", b.calls, len(b.request)>>10)
		if b.calls*len(b.request) > 256<<20 {
			s.say("more than 256 MiB")
		}
		s.say("handlers take %v; handlers call back %v", handlerTime, b.callsBack)
		b.serve(peer, nil)
		b.serve(hub, func(ctx context.Context) { rest(ctx, handlerTime) })
		began := time.Now()
		stop := b.probe("small_call", peer, hub, "ping")
		b.run(hub, []transport.Transport{peer})
		b.cost("burst_ms", ms(time.Since(began)))
		stop()
	})
}

// abandonCalls makes calls whose handlers ignore their context, and measures what they hold.
func (b *callBurst) abandonCalls(from, to transport.Transport) {
	release := make(chan struct{})
	defer close(release)
	to.Serve("burst", func(_ context.Context, _ string, request []byte) ([]byte, error) {
		b.cost("held_mb", float64(len(request))/(1<<20))
		<-release
		return nil, nil
	})
	for range b.calls {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, _ = from.Call(ctx, to.Local(), "burst", b.request) // no handler returns
		cancel()
	}
}

// probe calls a service again and again until stop is called. It measures the longest time until
// a call succeeds.
func (b *callBurst) probe(what string, from, to transport.Transport, service string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var done sync.WaitGroup
	done.Go(func() {
		var began time.Time
		for rest(ctx, 200*time.Millisecond) {
			if began.IsZero() {
				began = time.Now()
			}
			_, err := from.Call(context.Background(), to.Local(), service, nil)
			b.count(what+"_failed", err != nil)
			b.peak(what+"_ms", ms(time.Since(began)))
			if err == nil {
				began = time.Time{}
			}
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}
