// Package contexterror makes the error that a function returns when its context
// has ended.
package contexterror

import (
	"context"

	"github.com/parley-go/parley/transport"
)

// Of returns an error that matches ctx.Err(). It also matches context.Cause(ctx), unless that is
// the outcome of another call. ctx must have ended.
func Of(ctx context.Context) error { return transport.ContextError(ctx) }
