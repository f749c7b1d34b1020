package redis_test

// This file has the rows of verify/recovery for this package. Calls arrive at a fixed rate, and a
// fault outlasts their timeout. The calls must succeed again although they never pause.

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/openloop"
	"github.com/parley-go/parley/retry/redis"
	"github.com/parley-go/parley/transport/sim"
)

const (
	outage       = 12 * time.Second
	recoveryTime = 6 * time.Second // after the outage; later calls count
)

// A numberedCall is one call of an openloop.Stream.
type numberedCall = func(ctx context.Context, number int) error

// Each call does what a Deduplicator does for a request and for its repeat.
func TestRecoversClaimReplaceAndWait(t *testing.T) {
	testRecovery(t, func(t *testing.T, client *goredis.Client) numberedCall {
		store, err := redis.New(client, redis.Config{Prefix: "recovery:"})
		require.NoError(t, err)
		return func(ctx context.Context, _ int) error {
			key, claim := rand.Text(), []byte("claim")
			if _, err := store.Claim(ctx, key, claim, time.Minute); err != nil {
				return err
			}
			replaced, err := store.Replace(ctx, key, claim, []byte("response"), time.Minute)
			if err != nil {
				return err
			}
			if !replaced {
				return errors.New("the claim is lost")
			}
			return store.Wait(ctx, key, claim)
		}
	})
}

// testRecovery lets each fault begin before the first call, and also while calls succeed. It tries
// a client that ends its commands with their contexts, and one that does not.
func testRecovery(t *testing.T, prepare func(*testing.T, *goredis.Client) numberedCall) {
	for _, c := range []struct {
		name    string
		fault   func(*sim.World)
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
					startRelay(w, w.Join("redis"))
					client := goredis.NewClient(&goredis.Options{
						Addr: "redis:6379", Dialer: w.Join("client").DialContext, PoolSize: 20, ContextTimeoutEnabled: followsContext,
						// go-redis asks for these under a mutex, and virtual time stands still while a mutex blocks.
						MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
					})
					defer func() { _ = client.Close() }()
					call := prepare(w.T(), client)
					if c.cancels {
						call = withoutDeadline(call)
					}
					time.AfterFunc(c.after, func() { c.fault(w) })
					stream := openloop.Stream{Rate: 25, Timeout: timeout, CountFrom: c.after + outage + recoveryTime, Window: 4 * time.Second}
					tally := stream.Run(call)
					require.Greater(w.T(), tally.LastFailure, c.after, "the fault has had no effect")
					require.NoError(w.T(), tally.CheckRecovered())
				})
			})
		}
	}
}

// withoutDeadline turns the deadline of a call into a cancellation, which is what an HTTP handler sees.
func withoutDeadline(call numberedCall) numberedCall {
	return func(ctx context.Context, number int) error {
		return openloop.HideDeadline(func(ctx context.Context) error { return call(ctx, number) })(ctx)
	}
}

// crashRelay leaves the machine running, so that it refuses connections.
func crashRelay(w *sim.World) {
	w.Crash("redis")
	node := w.Restart("redis", nil)
	time.Sleep(outage)
	startRelay(w, node)
}

func cutOffRelay(w *sim.World) {
	w.Partition([]string{"client"}, []string{"redis"})
	time.Sleep(outage)
	w.Heal()
}

// startRelay makes the real server reachable on a node of the simulation.
func startRelay(w *sim.World, node *sim.Transport) {
	listener, err := node.Listen("tcp", ":6379")
	require.NoError(w.T(), err)
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go func() { _ = relay(client) }() // the client sees the failure
		}
	}()
}

// relay waits for the real server only while that owes a reply. Virtual time stands still meanwhile,
// so the result does not depend on the machine. The reply to an ECHO marks the end of the others.
func relay(client net.Conn) error {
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
