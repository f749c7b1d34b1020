package tcp_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport"
)

// longTimeout is more than the slowest socket needs for all the traffic of a seed.
const longTimeout = time.Minute

var callServices = []string{"s", "second", strings.Repeat("n", transport.MaxName)}

// A drawnCall is one call of a mixedTraffic.
type drawnCall struct {
	service, metadata          string
	requestSize, responseSize  int
	work, timeout              time.Duration
	hasDeadline                bool // else the caller cancels after the timeout
	mustDeliver, isMarkedSmall bool

	ctx        context.Context // of the caller
	err        error
	runs       atomic.Int32
	endedEarly atomic.Bool // the context of the handler has ended before that of the caller
}

func (c *drawnCall) String() string {
	return fmt.Sprintf("call of %d B for %d B, work %v, timeout %v", c.requestSize, c.responseSize, c.work, c.timeout)
}

func (m *mixedTraffic) drawCall(r *rand.Rand) *drawnCall {
	c := &drawnCall{
		service:      pick(r, callServices...),
		requestSize:  drawSize(r, m.largeShare),
		responseSize: drawSize(r, m.largeShare),
		work:         pick(r, 0, drawDuration(r, time.Second)),
		timeout:      longTimeout,
		hasDeadline:  r.IntN(2) == 0,
	}
	c.isMarkedSmall = r.IntN(4) == 0 && c.responseSize <= 32<<10
	if r.IntN(2) == 0 {
		c.timeout = 1 + drawDuration(r, 500*time.Millisecond)
		c.work = pick(r, c.work, c.work, time.Hour)
		// In the other scenarios, a call may end before its request is queued.
		c.mustDeliver = c.hasDeadline && r.IntN(3) == 0 && m.scenario == noFaults
	}
	if r.IntN(8) == 0 {
		c.metadata = strings.Repeat("m", pick(r, 1, transport.MaxMetadata-5))
	}
	return c
}

func (c *drawnCall) newContext(ctx context.Context) (context.Context, context.CancelFunc) {
	if c.mustDeliver {
		ctx = mustDeliver(ctx)
	}
	if c.isMarkedSmall {
		ctx = service.WithSmallResponse(ctx)
	}
	if c.metadata != "" {
		ctx = transport.WithMetadata(ctx, transport.Metadata{"k": c.metadata})
	}
	if c.hasDeadline {
		return context.WithTimeout(ctx, c.timeout)
	}
	ctx, cancel := context.WithCancel(ctx)
	time.AfterFunc(c.timeout, cancel)
	return ctx, cancel
}

func (m *mixedTraffic) call(c *drawnCall, from *simulatedNode, to string) {
	ctx, cancel := c.newContext(m.t.Context())
	defer cancel()
	c.ctx = ctx
	m.mu.Lock()
	number := len(m.calls)
	m.calls = append(m.calls, c)
	m.mu.Unlock()

	began := time.Now()
	request := numberedBody(number, c.requestSize)
	response, err := from.Call(ctx, to, c.service, request)
	clear(request) // the caller may use it again
	c.err = err
	assert.LessOrEqual(m.t, time.Since(began), c.timeout, c)
	switch {
	case err == nil:
		assert.True(m.t, isNumberedBody(response, number+1, c.responseSize), "wrong response: %v", c)
	case errors.Is(err, ctx.Err()):
		assert.Less(m.t, c.timeout, longTimeout, "no answer: %v", c)
	default:
		assert.True(m.t, m.scenario.allows(err), "%v: %v", c, err)
	}
}

func (m *mixedTraffic) handle(ctx context.Context, _ string, request []byte) ([]byte, error) {
	m.running.Add(1)
	defer m.running.Add(-1)
	number := numberOf(request)
	m.mu.Lock()
	c := m.calls[number]
	m.mu.Unlock()
	c.runs.Add(1)
	if c.work > 0 {
		wait.Slept(ctx, c.work)
	}
	assert.True(m.t, isNumberedBody(request, number, c.requestSize), "wrong request: %v", c)
	assert.Equal(m.t, c.metadata, transport.IncomingMetadata(ctx)["k"])
	if ctx.Err() != nil {
		c.endedEarly.Store(c.ctx.Err() == nil)
		deadline, _ := ctx.Deadline()
		assert.False(m.t, c.mustDeliver && time.Now().Before(deadline), "cancelled although it must be delivered: %v", c)
	}
	return numberedBody(number+1, c.responseSize), nil
}

func (m *mixedTraffic) checkCalls() {
	for _, c := range m.calls {
		var notSent interface{ NotSent() bool }
		isRefused := errors.Is(c.err, transport.ErrOverflow) || errors.As(c.err, &notSent) && notSent.NotSent()
		switch runs := c.runs.Load(); {
		case runs > 1, runs == 1 && isRefused:
			m.t.Errorf("the handler has run %d times: %v: %v", runs, c, c.err)
		case runs == 0 && c.mustDeliver:
			m.t.Errorf("not delivered: %v: %v", c, c.err)
		case c.endedEarly.Load() && (m.scenario != brokenSockets || c.err == nil):
			m.t.Errorf("the handler was cancelled while its caller waited: %v: %v", c, c.err)
		}
	}
	assert.Zero(m.t, m.running.Load(), "handlers of abandoned calls")
}
