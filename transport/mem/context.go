package mem

import (
	"context"
	"sync"
	"time"

	"github.com/parley-go/parley/transport"
)

// A requestContext is the context of a handler. It ends with the call and has the caller's
// deadline. It needs no timer, because the caller's context ends the call. It has none of
// the caller's values but the metadata, as if the call had crossed a network. It is not
// reused, because a handler may keep it after the call.
type requestContext struct {
	deadline time.Time       // zero if there is none
	values   context.Context // has the metadata

	mu          sync.Mutex
	err         error           // the reason; nil until the call ends
	doneContext context.Context // made when Done is first called
	cancel      context.CancelFunc
}

func newRequestContext(caller context.Context, metadata transport.Metadata) *requestContext {
	c := &requestContext{values: context.Background()}
	c.deadline, _ = caller.Deadline()
	if metadata != nil {
		c.values = transport.WithIncomingMetadata(c.values, metadata)
	}
	return c
}

// end ends the context with err, unless it has ended already.
func (c *requestContext) end(err error) {
	c.mu.Lock()
	if c.err == nil {
		c.err = err
	}
	cancel := c.cancel
	c.mu.Unlock()
	if cancel != nil {
		cancel()
	}
}

func (c *requestContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

func (c *requestContext) Done() <-chan struct{} { return c.makeDoneContext().Done() }

func (c *requestContext) Err() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.err
}

func (c *requestContext) Value(key any) any { return c.values.Value(key) }

// String keeps package fmt from reading fields that other goroutines change.
func (c *requestContext) String() string { return "mem.requestContext" }

// AfterFunc saves a goroutine for each context that is derived from this one: package
// context calls it if it exists.
func (c *requestContext) AfterFunc(f func()) (stop func() bool) {
	return context.AfterFunc(c.makeDoneContext(), f)
}

// makeDoneContext returns a context that ends when c ends.
func (c *requestContext) makeDoneContext() context.Context {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.doneContext == nil {
		c.doneContext, c.cancel = context.WithCancel(context.Background())
		if c.err != nil {
			c.cancel()
		}
	}
	return c.doneContext
}
