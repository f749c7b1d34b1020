// Package redisrecovery tests that the calls of a Redis adapter recover from faults. Calls arrive at a
// fixed rate, and a fault outlasts their timeout. The calls must succeed again although they never pause.
package redisrecovery

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/parley-go/parley/internal/testkit/openloop"
	"github.com/parley-go/parley/transport/sim"
)

const (
	outage       = 12 * time.Second
	recoveryTime = 6 * time.Second // after the outage; later calls count
)

// A Call is one call of an openloop.Stream.
type Call = func(ctx context.Context, number int) error

// Options are those of the client of go-redis, which the library does not import.
type Options struct {
	Addr                  string
	Dialer                func(ctx context.Context, network, address string) (net.Conn, error)
	ContextTimeoutEnabled bool
}

// Run lets each fault begin before the first call, and also while calls succeed. It tries
// a client that ends its commands with their contexts, and one that does not.
func Run[C io.Closer](t *testing.T, server string, connect func(Options) C, prepare func(*testing.T, C) Call) {
	for _, c := range []struct {
		name    string
		fault   func(w *sim.World, server string)
		after   time.Duration
		cancels bool // the callers cancel after 300 ms, and the server is near
	}{
		{"refuses at first", crashRelay, 0, false},
		{"refuses later", crashRelay, 2 * time.Second, false},
		{"silent at first", cutOffRelay, 0, false},
		{"silent later", cutOffRelay, 2 * time.Second, false},
		{"silent with cancelled calls", cutOffRelay, 2 * time.Second, true},
	} {
		for _, followsContext := range []bool{false, true} {
			t.Run(fmt.Sprint(c.name, ", ContextTimeoutEnabled ", followsContext), func(t *testing.T) {
				delay, timeout := 40*time.Millisecond, time.Second
				if c.cancels {
					delay, timeout = 2*time.Millisecond, 300*time.Millisecond
				}
				sim.Run(t, sim.Config{Trace: 1, Faults: sim.Faults{Delay: sim.Constant(delay)}}, func(w *sim.World) {
					startRelay(w, w.Join("redis"), server)
					client := connect(Options{Addr: "redis:6379", Dialer: w.Join("client").DialContext, ContextTimeoutEnabled: followsContext})
					defer func() { _ = client.Close() }()
					call := prepare(w.T(), client)
					if c.cancels {
						call = withoutDeadline(call)
					}
					time.AfterFunc(c.after, func() { c.fault(w, server) })
					stream := openloop.Stream{Rate: 25, Timeout: timeout, CountFrom: c.after + outage + recoveryTime, Window: 4 * time.Second}
					tally := stream.Run(call)
					if tally.LastFailure <= c.after {
						w.T().Fatal("the fault has had no effect")
					}
					if err := tally.CheckRecovered(); err != nil {
						w.T().Fatal(err)
					}
				})
			})
		}
	}
}

// withoutDeadline turns the deadline of a call into a cancellation, which is what an HTTP handler sees.
func withoutDeadline(call Call) Call {
	return func(ctx context.Context, number int) error {
		return openloop.HideDeadline(func(ctx context.Context) error { return call(ctx, number) })(ctx)
	}
}

// crashRelay leaves the machine running, so that it refuses connections.
func crashRelay(w *sim.World, server string) {
	w.Crash("redis")
	node := w.Restart("redis", nil)
	time.Sleep(outage)
	startRelay(w, node, server)
}

func cutOffRelay(w *sim.World, _ string) {
	w.Partition([]string{"client"}, []string{"redis"})
	time.Sleep(outage)
	w.Heal()
}

// startRelay makes the real server reachable on a node of the simulation.
func startRelay(w *sim.World, node *sim.Transport, server string) {
	listener, err := node.Listen("tcp", ":6379")
	if err != nil {
		w.T().Fatal(err)
	}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go func() { _ = relay(client, server) }() // the client sees the failure
		}
	}()
}

// relay waits for the real server only while that owes a reply. Virtual time stands still meanwhile,
// so the result does not depend on the machine. The reply to an ECHO marks the end of the others.
func relay(client net.Conn, address string) error {
	const echo, echoed = "ECHO relay-end\r\n", "$9\r\nrelay-end\r\n"
	defer func() { _ = client.Close() }()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return err
	}
	defer func() { _ = server.Close() }()
	buffer := make([]byte, 64<<10)
	for {
		n, err := client.Read(buffer) // go-redis writes whole commands
		if err != nil {
			return err
		}
		if _, err := server.Write(append(buffer[:n], echo...)); err != nil {
			return err
		}
		var replies []byte
		for !bytes.HasSuffix(replies, []byte(echoed)) {
			if n, err = server.Read(buffer); err != nil {
				return err
			}
			replies = append(replies, buffer[:n]...)
		}
		if _, err := client.Write(bytes.TrimSuffix(replies, []byte(echoed))); err != nil {
			return err
		}
	}
}
