package main

import (
	"context"
	"time"
)

// A commandDeadline provides the contexts for the commands of one client, which run one after the
// other. Commands that begin within a twentieth of the timeout share a context, because each new
// one allocates a timer and locks its parent, which all clients share.
type commandDeadline struct {
	parent  context.Context
	timeout time.Duration

	ctx     context.Context // nil before the first command
	cancel  context.CancelFunc
	created time.Time
}

// next returns a context that ends after 95 to 100% of the timeout. It may cancel the previous one.
func (d *commandDeadline) next() context.Context {
	if d.ctx == nil || time.Since(d.created) > d.timeout/20 {
		d.stop()
		d.created = time.Now()
		d.ctx, d.cancel = context.WithDeadline(d.parent, d.created.Add(d.timeout))
	}
	return d.ctx
}

// stop cancels the last context.
func (d *commandDeadline) stop() {
	if d.cancel != nil {
		d.cancel()
	}
}
