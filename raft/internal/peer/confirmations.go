package peer

import (
	"context"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/transport"
)

// fullBatch is the size at which a batch takes no further message. It is well below the 32 KiB up to
// which transport/tcp lets a call overtake large bodies.
const fullBatch = 16 << 10

// IsConfirmation reports whether a message travels in an OpConfirm.
func IsConfirmation(m *core.Message) bool {
	return m.Kind == core.MsgConfirm || m.Kind == core.MsgConfirmReply
}

// Confirmations sends the confirmations of all groups of a host. It uses calls, because one-way
// messages keep their order. A reply is a call of its own, so that it needs the same connection and the
// same consent of the leader as other replies do. It is safe for concurrent use.
type Confirmations struct {
	transport transport.Transport
	service   string
	closed    context.Context
	cancel    context.CancelFunc
	calls     sync.WaitGroup

	mu   sync.Mutex
	open map[batchKey]*batch // that still take messages
}

type batchKey struct {
	to       string
	election time.Duration
}

// A batch is an encoded OpConfirm.
type batch struct{ request []byte }

// NewConfirmations returns a sender that has no goroutine while it is idle.
func NewConfirmations(t transport.Transport, service string) *Confirmations {
	c := &Confirmations{transport: t, service: service, open: map[batchKey]*batch{}}
	c.closed, c.cancel = context.WithCancel(context.Background())
	return c
}

// Send queues a message of a group with an election timeout, and returns its size. The message waits
// for those of other groups for a hundredth of that timeout.
func (c *Confirmations) Send(group string, election time.Duration, m *core.Message) (size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := batchKey{m.To, election}
	b := c.open[key]
	if b == nil || len(b.request) >= fullBatch {
		q := Request{Op: OpConfirm, Data: []byte{Version}}
		b = &batch{q.Append(nil)}
		c.open[key] = b
		c.calls.Go(func() { c.sendBatch(key, b) })
	}
	before := len(b.request)
	b.request = AppendMessage(b.request, group, m)
	return len(b.request) - before
}

func (c *Confirmations) sendBatch(key batchKey, b *batch) {
	if !wait.Slept(c.closed, key.election/100) {
		return
	}
	c.mu.Lock()
	if c.open[key] == b {
		delete(c.open, key)
	}
	c.mu.Unlock()
	ctx, cancel := context.WithTimeout(c.closed, key.election)
	defer cancel()
	_, _ = c.transport.Call(ctx, key.to, c.service, b.request) // the leader asks again
}

// Close ends all calls and waits for them. Send must not be called afterwards.
func (c *Confirmations) Close() {
	c.cancel()
	c.calls.Wait()
}
