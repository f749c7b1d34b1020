package transporttest

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/parley-go/parley/internal/callerror"
	"github.com/parley-go/parley/transport"
)

const neverRepeat = "never repeat a call that may have arrived, or raft can apply a command twice"

// checkInterrupted checks the error of a call whose handler has started.
func (c *check) checkInterrupted(got, want error, what string) {
	c.Helper()
	c.errorIs(got, want, what)
	if callerror.IsNotSent(got) || callerror.Of(c.ctx, got) == callerror.NotSent {
		c.Errorf("%s: the handler has run, but the error %q says that the call was not sent; %s", what, got, neverRepeat)
	}
}

// notRepeatedAfterRestart replaces a node while it handles a call. The new node must not get that call.
func notRepeatedAfterRestart(c *check) {
	a, b := c.pair()
	entered, result := newSignal(), make(chan error, 1)
	b.Serve("s", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		entered.fire()
		c.waitOrEnd(ctx.Done())
		return nil, nil
	})
	c.start(func() {
		_, err := c.tryCall(c.ctx, a, b.Local(), "s", nil)
		result <- err
	})
	wait(c, entered.fired, "the handler")
	c.within("Close", func() { c.errorIs(b.Close(), nil, "Close") })
	c.join("b").Serve("s", func(context.Context, string, []byte) ([]byte, error) {
		c.Errorf("a call was handled before and after a restart; %s", neverRepeat)
		return nil, nil
	})
	c.checkInterrupted(wait(c, result, "the call"), transport.ErrUnreachable, "call of a node that restarts")
}

// notRepeatedAfterError counts the runs of a handler that fails.
func notRepeatedAfterError(c *check) {
	a, b := c.pair()
	var runs atomic.Int32
	b.Serve("s", func(context.Context, string, []byte) ([]byte, error) {
		runs.Add(1)
		return nil, errors.New("failed")
	})
	_, err := c.tryCall(c.ctx, a, b.Local(), "s", nil)
	c.checkRemoteError(err, b, "s", "failed")
	if n := runs.Load(); n > 1 {
		c.Errorf("one call was handled %d times; %s", n, neverRepeat)
	}
}
