package pbft

import (
	"context"
	"slices"
)

// openCalls ends the calls of the loop that have become useless. Their time-outs are made for the
// slowest links, so a lost call would otherwise hold its goroutine and its body for long.
type openCalls []openCall

type openCall struct {
	ctx       context.Context
	cancel    context.CancelFunc
	isUseless func() bool
}

// add returns the context for a call. Call cancel when it has returned.
func (o *openCalls) add(parent context.Context, isUseless func() bool) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(parent)
	*o = append(*o, openCall{ctx, cancel, isUseless})
	return ctx, cancel
}

func (o *openCalls) cancelUseless() {
	*o = slices.DeleteFunc(*o, func(c openCall) bool {
		if c.isUseless() {
			c.cancel()
		}
		return c.ctx.Err() != nil
	})
}
