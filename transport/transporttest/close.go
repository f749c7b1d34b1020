package transporttest

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/transport"
)

// closeEndsOwnCalls closes the node that calls.
func closeEndsOwnCalls(c *check) {
	a, b := c.pair()
	const calls = 10
	entered, ended, results := make(chan struct{}, 2*calls), make(chan error, 2*calls), make(chan error, 2*calls)
	hang := func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		sendOrEnd(c, entered, struct{}{})
		c.waitOrEnd(ctx.Done())
		sendOrEnd(c, ended, ctx.Err())
		return nil, nil
	}
	for _, to := range []transport.Transport{a, b} {
		to.Serve("hang", hang)
		for range calls {
			c.start(func() {
				_, err := c.tryCall(c.ctx, a, to.Local(), "hang", nil)
				results <- err
			})
		}
	}
	for range 2 * calls {
		wait(c, entered, "the handlers")
	}
	c.within("Close", func() { c.errorIs(a.Close(), nil, "Close") })
	for range 2 * calls {
		c.checkInterrupted(wait(c, results, "the calls"), transport.ErrClosed, "own call at Close")
		if wait(c, ended, "the end of the handlers' contexts") == nil {
			c.Errorf("a handler's context is done and has no error")
		}
	}
}

// closeEndsPeersCalls closes the node that is called. The contexts of its handlers end, and
// Close waits until the handlers have returned.
func closeEndsPeersCalls(c *check) {
	a, b := c.pair()
	const calls = 10
	entered, told, release := make(chan struct{}, calls), make(chan struct{}, calls), make(chan struct{})
	results := make(chan error, calls)
	var finished atomic.Int32
	b.Serve("hang", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		sendOrEnd(c, entered, struct{}{})
		c.waitOrEnd(ctx.Done())
		sendOrEnd(c, told, struct{}{})
		c.waitOrEnd(release)
		finished.Add(1)
		return []byte("too late"), nil
	})
	for range calls {
		c.start(func() {
			_, err := c.tryCall(c.ctx, a, b.Local(), "hang", nil)
			results <- err
		})
	}
	for range calls {
		wait(c, entered, "the handlers")
	}
	closes := c.group()
	closes.Go(func() {
		c.errorIs(b.Close(), nil, "Close")
		if n := finished.Load(); n != calls {
			c.Errorf("Close returned after %d of %d handlers", n, calls)
		}
	})
	for range calls {
		wait(c, told, "the end of the handlers' contexts")
		c.checkInterrupted(wait(c, results, "the calls"), transport.ErrUnreachable, "call of a node that closes")
	}
	c.waitBriefly()
	close(release)
	c.within("Close", closes.Wait)
}

func closeWaitsForReceivers(c *check) {
	a, b, d := c.join("a"), c.join("b"), c.join("d")
	entered, release := newSignal(), make(chan struct{})
	var finished, closed atomic.Bool
	b.Receive("s", func(string, []byte) {
		if closed.Load() {
			c.Errorf("a message was handled after Close")
		}
		entered.fire()
		c.waitOrEnd(release)
		finished.Store(true)
	})
	c.send(a, b, "s", nil)
	wait(c, entered.fired, "the handler")
	for range 10 {
		c.send(a, b, "s", nil) // to wait behind the first
	}
	closes := c.group()
	closes.Go(func() {
		c.errorIs(b.Close(), nil, "Close")
		if !finished.Load() {
			c.Errorf("Close returned before the handler")
		}
		closed.Store(true)
	})
	c.waitUnreachable(d, b)
	c.waitBriefly()
	close(release)
	c.within("Close", closes.Wait)
	c.waitUnreachable(a, b)
}

// waitUnreachable waits until a call finds that to has closed.
func (c *check) waitUnreachable(from, to transport.Transport) {
	c.Helper()
	c.eventually("the node to be unreachable", func() bool {
		_, err := c.tryCall(c.ctx, from, to.Local(), "none", nil)
		return errors.Is(err, transport.ErrUnreachable)
	})
}

// closeStartedByHandler has handlers close their node in a new goroutine. In the handler's
// goroutine, Close would wait for itself.
func closeStartedByHandler(c *check) {
	for _, kind := range []string{"Serve", "Receive"} {
		a, b := c.join("a "+kind), c.join("b "+kind)
		closes := c.group()
		started := newSignal()
		startClose := func() {
			closes.Go(func() { c.errorIs(b.Close(), nil, "Close started by a handler") })
			started.fire()
		}
		b.Receive("close", func(string, []byte) { startClose() })
		b.Serve("close", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			startClose()
			c.waitOrEnd(ctx.Done())
			return nil, nil
		})
		if kind == "Serve" {
			_, err := c.tryCall(c.ctx, a, b.Local(), "close", nil)
			c.errorIs(err, transport.ErrUnreachable, "call whose handler closes its node")
		} else {
			c.send(a, b, "close", nil)
		}
		wait(c, started.fired, "the handler")
		c.within("Close started by a handler", closes.Wait)
		c.errorIs(b.Send(a.Local(), "s", nil), transport.ErrClosed, "Send after Close")
	}
}

func closeManyTimes(c *check) {
	a, b := c.pair()
	entered, release := newSignal(), make(chan struct{})
	var finished atomic.Bool
	b.Serve("s", func(context.Context, string, []byte) ([]byte, error) {
		entered.fire()
		c.waitOrEnd(release)
		finished.Store(true)
		return nil, nil
	})
	calls := c.group()
	calls.Go(func() {
		_, err := c.tryCall(c.ctx, a, b.Local(), "s", nil)
		c.errorIs(err, transport.ErrUnreachable, "call of a node that closes")
	})
	wait(c, entered.fired, "the handler")
	closes := c.group()
	for range 8 {
		closes.Go(func() {
			c.errorIs(b.Close(), nil, "Close")
			if !finished.Load() {
				c.Errorf("a Close beside others returned before the handler")
			}
		})
	}
	c.waitUnreachable(a, b)
	c.waitBriefly()
	close(release)
	c.within("Close", closes.Wait)
	c.within("the call", calls.Wait)
	c.within("Close, again", func() { c.errorIs(b.Close(), nil, "Close, again") })
}

func closedStaysClosed(c *check) {
	a, b := c.pair()
	stopServe, stopReceive := a.Serve("s", echo), a.Receive("s", func(string, []byte) {})
	c.call(b, a, "s", "")
	name := a.Local()
	c.within("Close", func() { c.errorIs(a.Close(), nil, "Close") })

	for _, to := range []string{a.Local(), b.Local(), "nobody"} {
		_, err := c.tryCall(c.ctx, a, to, "s", nil)
		c.errorIs(err, transport.ErrClosed, "Call of "+to+" after Close")
		c.errorIs(a.Send(to, "s", nil), transport.ErrClosed, "Send to "+to+" after Close")
	}
	c.within("the stop functions after Close", func() {
		stopServe()
		stopReceive()
		a.Serve("s", echo)()
		a.Receive("s", func(string, []byte) {})()
	})
	if a.Local() != name {
		c.Errorf("the node's name is %q after Close, was %q", a.Local(), name)
	}
	c.waitUnreachable(b, a)
	if err := b.Send(a.Local(), "s", nil); err != nil { // or accepted, and lost
		c.errorIs(err, transport.ErrUnreachable, "Send to a node that has closed")
	}
}

// closeUnderLoad closes two nodes that call and send to each other and to
// themselves.
func closeUnderLoad(c *check) {
	for range 5 {
		a, b := c.pair()
		load := c.group()
		var handled atomic.Int32
		busy := newSignal()
		for _, node := range []transport.Transport{a, b} {
			node.Serve("s", echo)
			node.Receive("s", func(string, []byte) {
				if handled.Add(1) == 100 {
					busy.fire()
				}
			})
		}
		for _, pair := range [][2]transport.Transport{{a, b}, {b, a}, {a, a}} {
			from, to := pair[0], pair[1]
			for range 2 {
				load.Go(func() { c.callUntilClosed(from, to) })
			}
		}
		wait(c, busy.fired, "the load")
		for _, node := range []transport.Transport{a, b} {
			load.Go(func() { c.errorIs(node.Close(), nil, "Close") })
		}
		c.within("the load to end", load.Wait)
	}
}

// callUntilClosed makes calls and sends messages until the node from has closed. It pauses so that
// virtual time passes, and so that other goroutines run if there is only one processor.
func (c *check) callUntilClosed(from, to transport.Transport) {
	body := []byte(strings.Repeat("x", 100))
	pause := time.NewTicker(100 * time.Microsecond)
	defer pause.Stop()
	for n := 0; c.ctx.Err() == nil; n++ {
		if n%8 == 0 {
			<-pause.C
		}
		for _, err := range []error{
			from.Send(to.Local(), "s", body),
			func() error { _, err := c.tryCall(c.ctx, from, to.Local(), "s", body); return err }(),
		} {
			switch {
			case err == nil, errors.Is(err, transport.ErrUnreachable), errors.Is(err, transport.ErrOverflow):
			case errors.Is(err, transport.ErrClosed):
				return
			default:
				c.Errorf("from %s to %s beside Close: %v", from.Local(), to.Local(), err)
				return
			}
		}
	}
}

// joinAgain closes node b and has a new node b join, several times. Node a must reach each new
// one. In every other round, a has noticed that the earlier b was closed. A message to b may be
// lost with the old connection, but a new b has no old connection.
func joinAgain(c *check) {
	a := c.join("a")
	a.Serve("echo", echo)
	fromB := make(chan struct{}, 1)
	a.Receive("s", func(string, []byte) { sendOrEnd(c, fromB, struct{}{}) })
	for round := range 4 {
		b := c.join("b")
		b.Serve("echo", echo)
		fromA := make(chan struct{}, 1)
		b.Receive("s", func(string, []byte) {
			select {
			case fromA <- struct{}{}:
			default:
			}
		})
		c.eventually("calls both ways", func() bool {
			_, err := c.tryCall(c.ctx, a, b.Local(), "echo", nil)
			_, err2 := c.tryCall(c.ctx, b, a.Local(), "echo", nil)
			return err == nil && err2 == nil
		})
		c.eventually("a message to the new node", func() bool {
			_ = a.Send(b.Local(), "s", nil)
			return len(fromA) > 0
		})
		c.send(b, a, "s", nil)
		wait(c, fromB, "the first message of the new node")
		c.within("Close", func() { c.errorIs(b.Close(), nil, "Close") })
		if round%2 == 1 {
			c.waitUnreachable(a, b)
		}
	}
}
