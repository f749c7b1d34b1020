package quorum_test

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/sim"
)

var fastLinks = sim.Faults{Delay: sim.Uniform(200*time.Microsecond, 300*time.Microsecond)}

// simulateSlowDisks runs a test with the nodes of simulateClient, on a fast network.
func simulateSlowDisks(t *testing.T, writeDelay time.Duration, test func(t *testing.T, c *world)) {
	t.Helper()
	simulateClient(t, quorum.Config{}, fastLinks, func(t *testing.T, c *world, _ *filter) {
		c.delayWrites(writeDelay)
		test(t, c)
	})
}

func (c *world) delayWrites(delay time.Duration) {
	for _, name := range abc {
		c.faultsOf(name).writeDelay.Store(int64(delay))
	}
}

// readAndPutCart reads the key "k", and replaces what it has read.
func (c *world) readAndPutCart(ctx context.Context, via, value string) error {
	_, seen, err := c.carts[via].Get(ctx, "k")
	if err != nil {
		return err
	}
	return c.carts[via].Put(ctx, "k", []byte(value), seen)
}

// If each reservation that ends made all waiting writes decode the record, a backlog would never drain.
func TestWaitingWritesOfAKeyDoNotAllReadItAgain(t *testing.T) {
	const rate, writes = 400, 1200
	simulateSlowDisks(t, 1900*time.Millisecond, func(t *testing.T, c *world) {
		time.AfterFunc(time.Second, func() { c.delayWrites(time.Millisecond) })
		var calls sync.WaitGroup
		for i := range writes {
			calls.Go(func() { _ = c.readAndPutCart(t.Context(), abc[i%3], key(i)) }) // some time out during the stall
			time.Sleep(time.Second / rate)
		}
		calls.Wait()
		require.NoError(t, c.readAndPutCart(t.Context(), "a", "last"))
		var reads int64
		for _, name := range abc {
			reads += c.faultsOf(name).reads.Load()
		}
		require.LessOrEqual(t, reads/writes, int64(40), "reads of the Storage for each call")
	})
}

// A fair share is one write in 150 ms for each writer, so hardly any should wait for the Timeout of 2 s.
func TestNewWritesOfAKeyDoNotStarveWaitingOnes(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1, Faults: fastLinks}, func(w *sim.World) {
		t, c := w.T(), newWorld(w, siblings(quorum.Config{}), abc...)
		var mu sync.Mutex
		random := w.Rand("disks")
		c.changing = func(string, *quorum.Memory, string, quorum.Record) {
			mu.Lock()
			jitter := time.Duration(random.Int64N(int64(5 * time.Millisecond)))
			mu.Unlock()
			time.Sleep(7500*time.Microsecond + jitter)
		}
		c.join(abc...)
		c.stop("c", false)
		c.wait(5 * time.Second)
		end := time.Now().Add(20 * time.Second)
		var failed atomic.Int64
		var writers sync.WaitGroup
		for writer := range 20 {
			writers.Go(func() {
				for i := 0; time.Now().Before(end); i++ {
					if c.readAndPutCart(t.Context(), abc[writer%2], fmt.Sprint(writer, ":", i)) != nil {
						failed.Add(1)
					}
				}
			})
		}
		writers.Wait()
		require.LessOrEqual(t, failed.Load(), int64(3), "failed writes")
	})
}

// The key can take about 55 writes a second from so far. In a queue, each waiting write would have an old
// clock, and their values would reach MaxSiblings.
func TestAKeyAtItsCapacityDoesNotFillWithSiblings(t *testing.T) {
	const rate, writes = 70, 600
	farLinks := sim.Faults{Delay: sim.Uniform(32*time.Millisecond, 48*time.Millisecond)}
	simulateClient(t, quorum.Config{}, farLinks, func(t *testing.T, c *world, _ *filter) {
		var calls sync.WaitGroup
		for i := range writes {
			calls.Go(func() {
				assert.NotErrorIs(t, c.readAndPutCart(t.Context(), "client", key(i)), quorum.ErrTooManySiblings)
			})
			time.Sleep(time.Second / rate)
		}
		calls.Wait()
	})
}

func TestAnOverloadedKeyStillTakesWrites(t *testing.T) {
	const rate, seconds, capacity = 80, 6, 40
	for _, timeout := range []time.Duration{500 * time.Millisecond, 2 * time.Second} {
		t.Run(timeout.String(), func(t *testing.T) {
			simulateSlowDisks(t, 40*time.Millisecond, func(t *testing.T, c *world) {
				var succeeded atomic.Int64
				var calls sync.WaitGroup
				for i := range rate * seconds {
					if i == rate*(seconds-2) {
						succeeded.Store(0)
					}
					calls.Go(func() {
						if c.readAndPutCart(c.within(timeout), abc[i%3], key(i)) == nil {
							succeeded.Add(1)
						}
					})
					time.Sleep(time.Second / rate)
				}
				assert.GreaterOrEqual(t, succeeded.Load()/2, int64(capacity/2), "in each of the last two seconds")
				calls.Wait()
			})
		})
	}
}

func TestWritesOfAKeyOutliveThoseThatGiveUp(t *testing.T) {
	simulateSlowDisks(t, 10*time.Millisecond, func(t *testing.T, c *world) {
		var calls sync.WaitGroup
		for i := range 30 {
			carts := c.carts[abc[i%3]]
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(time.Duration(i)*6*time.Millisecond, cancel)
			calls.Go(func() { _ = carts.Put(ctx, "k", []byte("gives up"), nothingSeen) })
			calls.Go(func() { assert.NoError(t, carts.Put(t.Context(), "k", []byte(key(i)), nothingSeen)) })
		}
		calls.Wait()
	})
}

// The large write waits for room in MaxSiblingBytes, which a stranded reservation has taken.
func TestSmallWritesPassALargeOneThatWaitsForRoom(t *testing.T) {
	large := strings.Repeat("v", 60_000)
	sim.Run(t, sim.Config{Seed: 1, Faults: nearLinks}, func(w *sim.World) {
		t, c := w.T(), newWorld(w, siblings(quorum.Config{N: 1, MaxHintBytes: 1}), "a")
		f := c.filterCalls()
		c.join("a", "client")
		require.NoError(t, c.putCart("a", large, nothingSeen))
		require.NoError(t, c.putCart("a", large, nothingSeen))
		f.set(func(call filteredCall) fate {
			switch call.kind {
			case prepareSibling:
				return replyLost
			case releaseSibling:
				return requestLost
			default:
				return delivered
			}
		})
		require.ErrorIs(t, c.putCart("client", large, nothingSeen), quorum.ErrUncertain)
		c.faultsOf("a").writeDelay.Store(int64(10 * time.Millisecond))

		var calls sync.WaitGroup
		calls.Go(func() { assert.ErrorIs(t, c.putCart("a", large, nothingSeen), context.DeadlineExceeded) })
		c.Wait()
		ctx := c.within(500 * time.Millisecond)
		for i := range 20 {
			calls.Go(func() { assert.NoError(t, c.carts["a"].Put(ctx, "k", []byte(key(i)), nothingSeen)) })
		}
		calls.Wait()
	})
}

// Close waits for the writes of other nodes. Those in the queue must not time out one after the other.
func TestWaitingWritesOfAKeyEndAfterClose(t *testing.T) {
	simulateSlowDisks(t, 10*time.Millisecond, func(t *testing.T, c *world) {
		var calls sync.WaitGroup
		for i := range 400 {
			via := []string{"a", "b", "c", "client"}[i%4]
			calls.Go(func() { _ = c.carts[via].Put(t.Context(), "k", []byte(key(i)), nothingSeen) })
		}
		time.Sleep(60 * time.Millisecond)
		began := time.Now()
		for _, name := range abc {
			require.NoError(t, c.carts[name].Close())
		}
		calls.Wait()
		require.LessOrEqual(t, time.Since(began), quorum.DefaultTimeout)
	})
}
