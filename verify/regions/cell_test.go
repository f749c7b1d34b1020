package regions

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"
)

// promisedLoad is the load up to which the promise holds, on the busiest link.
var promisedLoad = link{mbit: 5}

// An operation sends message number i, and returns when it has arrived.
type operation func(ctx context.Context, i int) error

// A cell is a network with one size of message, which records what goes wrong.
type cell struct {
	*network
	size    int
	ctx     context.Context // ends with the cell
	cancel  context.CancelFunc
	running sync.WaitGroup

	faultsMu sync.Mutex
	faults   map[string]string // an example of each kind
}

func newCell(w *network, size int) *cell {
	c := &cell{network: w, size: size, faults: map[string]string{}}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	return c
}

// end stops the goroutines of the cell, and returns its faults.
func (c *cell) end() map[string]string {
	c.cancel()
	c.running.Wait()
	c.faultsMu.Lock()
	defer c.faultsMu.Unlock()
	return c.faults
}

// onCell calls f with a new cell, and fails the test if the cell has recorded a fault.
func onCell(t *testing.T, l link, size int, f func(c *cell)) {
	onNetwork(t, l, func(t *testing.T, w *network) {
		c := newCell(w, size)
		defer c.end()
		f(c)
		for kind, example := range c.end() {
			t.Errorf("%s: %.300s", kind, example)
		}
	})
}

func (c *cell) fault(kind, example string) {
	c.faultsMu.Lock()
	defer c.faultsMu.Unlock()
	if c.ctx.Err() == nil {
		c.faults[kind] = example
	}
}

// watch runs a check again and again until the cell ends.
func (c *cell) watch(interval time.Duration, check func()) {
	c.running.Go(func() {
		for c.ctx.Err() == nil {
			check()
			pause(interval)
		}
	})
}

// body returns a message that begins with its number.
func (c *cell) body(i int) []byte {
	b := make([]byte, c.size)
	binary.BigEndian.PutUint32(b, uint32(i))
	return b
}

func (c *cell) whole(b []byte, err error) error {
	if err == nil && len(b) != c.size {
		return fmt.Errorf("%d of %d bytes have arrived", len(b), c.size)
	}
	return err
}

// Write makes a cell the output of a logger of warnings.
func (c *cell) Write(b []byte) (int, error) {
	_, text, _ := strings.Cut(string(b), "msg=")
	c.fault("alarm", text)
	return len(b), nil
}

func (c *cell) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(c, &slog.HandlerOptions{Level: slog.LevelWarn}))
}

// loadTime is the length of the even load of a cell.
const loadTime = 8 * time.Second

// runCell checks the promise on separate links with a steady rate.
func runCell(t *testing.T, label string, p protocol, size int, l link) {
	runVariedCell(t, label, p, size, l, variation{})
}

// runVariedCell checks the promise. It sends one message alone, and then an even load.
func runVariedCell(t *testing.T, label string, p protocol, size int, l link, v variation) {
	t.Run(fmt.Sprintf("%s/%s%dB,%v,%vMbit%v", p.name, label, size, l.rtt, l.mbit, v), func(t *testing.T) {
		onCell(t, l, size, func(c *cell) {
			v.setRate(c.network, l.mbit*max(v.dropFactor, 1))
			op := p.start(c)
			gap := c.gap(p)
			count := 1 + max(int(loadTime/gap), 1)
			c.checkTraffic(count*p.copies*size, func() {
				c.checkOperation(p, op, 0)
				pause(3 * time.Second)
				time.AfterFunc(v.dropAfter, func() { v.setRate(c.network, l.mbit) })
				var operations sync.WaitGroup
				for i := 1; i < count; i++ {
					operations.Go(func() { c.checkOperation(p, op, i) })
					pause(gap)
				}
				operations.Wait()
			})
		})
	})
}

// leastTime returns the time that the round trips and the bytes of an operation need.
func (c *cell) leastTime(p protocol) time.Duration {
	return time.Duration(p.trips*float64(c.rtt)) + c.transferTime(p.hops*c.size) + p.timers
}

// gap returns the time between the starts of two operations.
func (c *cell) gap(p protocol) time.Duration {
	gap := max(promisedLoad.transferTime(c.size), p.gap)
	if c.size < 10_000 {
		gap = max(gap, 100*ms)
	}
	if p.serial {
		gap = max(gap, 2*c.leastTime(p), time.Second)
	}
	return gap
}

// checkOperation records a fault if an operation fails, or takes too long.
func (c *cell) checkOperation(p protocol, op operation, i int) {
	began := time.Now()
	err := within(3*time.Minute, func(ctx context.Context) error { return op(ctx, i) })
	if err != nil {
		c.fault("error", err.Error())
	}
	limit := 2*c.leastTime(p) + c.rtt + 100*ms
	sinceDial := began.Sub(time.Unix(0, c.lastDial.Load()))
	if i == 0 || sinceDial < 20*c.rtt { // until the backlog of a new connection is gone
		limit += 10 * c.rtt
	}
	if took := time.Since(began); took > limit && !p.untimed {
		c.fault("slow", fmt.Sprintf("operation %d took %v, and the limit is %v", i, took, limit))
	}
}

// checkTraffic records a fault if a load sends too much, beyond the idle traffic.
func (c *cell) checkTraffic(needed int, load func()) {
	idleRate := c.bytesPerSecond(5 * time.Second)
	before := c.bytes.Load()
	began := time.Now()
	load()
	pause(3 * time.Second)
	sent := float64(c.bytes.Load()-before) - idleRate*time.Since(began).Seconds()
	if factor := sent / float64(needed); c.size >= 10_000 && factor > 2.5 {
		c.fault("wasteful", fmt.Sprintf("%.1f times the needed bytes", factor))
	}
}
