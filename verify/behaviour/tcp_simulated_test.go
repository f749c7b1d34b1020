package behaviour

// This file runs transport/tcp on the sockets of the simulator.

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

// The limits are a sixteenth of the defaults, to save time.
const (
	scaledMaxMessage = 256 << 10
	scaledMaxQueue   = 1 << 20
	scaledMaxMemory  = 8 << 20
)

// A tcpWorld starts nodes of transport/tcp in a simulation.
type tcpWorld struct {
	*sim.World
	*ledger
	nodes []*tcp.Transport
}

// inTCPWorld draws a network, calls run, and closes the nodes.
func inTCPWorld(t *testing.T, l *ledger, run func(w *tcpWorld)) {
	delay := l.span(time.Millisecond, 20*time.Millisecond)
	faults := sim.Faults{Delay: sim.Uniform(delay, delay), Bandwidth: int64(l.size(2, 1000)) << 20}
	l.say("links take %v and carry %d MiB/s", delay, faults.Bandwidth>>20)
	sim.Run(t, sim.Config{Seed: l.Inner, Faults: faults, Limit: 3 * time.Hour}, func(world *sim.World) {
		w := &tcpWorld{World: world, ledger: l}
		run(w)
		for _, node := range w.nodes {
			node.Close()
		}
	})
}

// A slowReader pauses after each large read, until its node closes the connection.
type slowReader struct {
	net.Conn
	pause time.Duration
	open  context.Context
	close context.CancelFunc
}

func (c slowReader) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if len(b) > 64<<10 {
		rest(c.open, c.pause*time.Duration(n)/(64<<10))
	}
	return n, err
}

func (c slowReader) Close() error {
	c.close()
	return c.Conn.Close()
}

// listen starts a node on a machine of the same name. The node needs pause for each 64 KiB of large
// responses. A name such as "former@n0" resolves to the machine n0.
func (w *tcpWorld) listen(name string, pause time.Duration) *tcp.Transport {
	host := w.Join(name)
	node := started(tcp.Listen(name, "", tcp.Config{
		Plaintext: true, Logger: w.logger(), KeepAlive: time.Minute,
		MaxMessage: scaledMaxMessage, MaxQueue: scaledMaxQueue, MaxMemory: scaledMaxMemory,
		Listener: started(host.Listen("tcp", ":7946")),
		Resolve: func(name string) (string, error) {
			return name[strings.Index(name, "@")+1:] + ":7946", nil
		},
		Dial: func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := host.DialContext(ctx, "tcp", addr)
			if err != nil || pause == 0 {
				return conn, err
			}
			open, cancel := context.WithCancel(context.Background())
			return slowReader{Conn: conn, pause: pause, open: open, close: cancel}, nil
		},
	}))
	w.nodes = append(w.nodes, node)
	return node
}

// TestSimulatedTCPBursts measures a burst between peers that read, and small calls beside it.
func TestSimulatedTCPBursts(t *testing.T) {
	simulatedSituations(t, "transport/tcp/simulated-bursts", 40, func(t *testing.T, s *situation) {
		b := drawCallBurst(s, s.size(scaledMaxMemory/8, 5*scaledMaxMemory), 70<<10, scaledMaxMessage)
		handlerTime := s.span(time.Millisecond, time.Second)
		s.say("handlers take %v", handlerTime)
		inTCPWorld(t, b.ledger, func(w *tcpWorld) {
			var nodes []transport.Transport
			for i := range b.peers + 1 {
				node := w.listen(fmt.Sprint("n", i), 0)
				b.serve(node, func(ctx context.Context) { rest(ctx, handlerTime) })
				nodes = append(nodes, node)
			}
			began := time.Now()
			stop := b.probe("small_call", nodes[0], nodes[1], "ping")
			b.run(nodes[0], nodes[1:])
			s.cost("burst_ms", ms(time.Since(began)))
			stop()
		})
	})
}

// TestAbandonedTCPCalls measures the calls that follow a burst whose callers may give up.
func TestAbandonedTCPCalls(t *testing.T) {
	simulatedSituations(t, "transport/tcp/abandoned-calls", 16, func(t *testing.T, s *situation) {
		body, timeout := make([]byte, s.size(2<<10, scaledMaxMessage)), s.span(10*time.Millisecond, 2*time.Second)
		s.say("calls of %d B fill half of the queue, with a timeout of %v", len(body), timeout)
		inTCPWorld(t, &ledger{situation: s}, func(w *tcpWorld) {
			client := w.listen("client", 0)
			w.listen("server", 0).Serve("echo", func(_ context.Context, _ string, request []byte) ([]byte, error) { return request, nil })
			fails := func(timeout time.Duration) bool {
				ctx, cancel := context.WithTimeout(context.Background(), timeout)
				defer cancel()
				_, err := client.Call(ctx, "server", "echo", body)
				return err != nil
			}
			w.count("failed", fails(time.Minute))
			var callers sync.WaitGroup
			for range scaledMaxQueue / 2 / len(body) {
				callers.Go(func() { fails(timeout) })
			}
			callers.Wait()
			began := time.Now()
			w.count("failed", fails(time.Minute))
			s.cost("next_call_ms", ms(time.Since(began)))
		})
	})
}

// TestSlowTCPReaders has clients that ask for much, and read slowly or nothing. It measures what the
// server holds for them, the calls of a healthy client, and the time of a stop.
func TestSlowTCPReaders(t *testing.T) {
	simulatedSituations(t, "transport/tcp/slow-readers", 24, func(t *testing.T, s *situation) {
		b := &callBurst{ledger: &ledger{situation: s}}
		clients, calls := pick(s, 1, 1, 2, 8), s.size(4, 200)
		page := make([]byte, s.size(70<<10, scaledMaxMessage))
		pause, kind := time.Hour, "read nothing"
		if s.chance(0.4) {
			pause, kind = s.span(20*time.Millisecond, 500*time.Millisecond), "read slowly"
		}
		stopAfter := s.span(time.Second, 10*time.Second)
		handlerTime := pick(s, 0, s.span(time.Millisecond, 500*time.Millisecond))
		s.say("handlers take %v", handlerTime)
		s.say("%d clients %s, and make %d calls for %d KiB each; stop after %v", clients, kind, calls, len(page)>>10, stopAfter)
		inTCPWorld(t, b.ledger, func(w *tcpWorld) {
			heapBefore := liveHeapMiB()
			server := w.listen("server", 0)
			stopService := server.Serve("page", func(ctx context.Context, from string, _ []byte) ([]byte, error) {
				if from == "healthy" {
					return page, nil
				}
				rest(ctx, handlerTime)
				return slices.Clone(page), nil
			})
			stopProbe := b.probe("healthy_call", w.listen("healthy", 0), server, "page")
			ctx, cancel := context.WithTimeout(context.Background(), stopAfter+10*time.Second)
			defer cancel()
			var callers sync.WaitGroup
			for i := range clients {
				client := w.listen(fmt.Sprint("client", i), pause)
				for j := range calls {
					callers.Go(func() {
						rest(ctx, time.Duration(j)*time.Millisecond)
						_, _ = client.Call(ctx, "server", "page", nil) // most of them fail with each release
					})
				}
			}
			time.Sleep(stopAfter)
			stopProbe()
			s.cost("heap_mb", max(0, liveHeapMiB()-heapBefore))
			began := time.Now()
			stopService()
			s.cost("stop_ms", ms(time.Since(began)))
			cancel()
			callers.Wait()
		})
	})
}

// liveHeapMiB collects twice, because that empties the pools.
func liveHeapMiB() float64 {
	runtime.GC()
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc) / (1 << 20)
}

// TestLastingTCPFailures counts the warnings while a node sends to peers that are gone.
func TestLastingTCPFailures(t *testing.T) {
	simulatedSituations(t, "transport/tcp/lasting-failures", 8, func(t *testing.T, s *situation) {
		gone, length := s.between(1, 4), s.span(10*time.Second, 20*time.Minute)
		host, kind := "nowhere", "have no address"
		if s.chance(0.5) {
			host, kind = "successor", "were replaced by a node with another name"
		}
		s.say("%d peers %s for %v", gone, kind, length)
		inTCPWorld(t, &ledger{situation: s}, func(w *tcpWorld) {
			node := w.listen("node", 0)
			w.listen("successor", 0)
			for range length / (2 * time.Second) {
				for i := range gone {
					_ = node.Send(fmt.Sprint("former", i, "@", host), "news", nil) // it cannot arrive
				}
				time.Sleep(2 * time.Second)
			}
		})
	})
}
