package ring

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/transport"
)

// Run carries out the plan. It calls move for every span, several at a time within
// the limits of [PlanConfig]. move copies the keys of the span from m.From to m.To,
// and returns when m.To has all of them.
//
// After the first error, Run starts nothing more, cancels the contexts of the other
// calls, waits for them and returns that error. It does the same when ctx ends.
// Moves that were complete stay complete: call Run again to continue.
func (p *Plan) Run(ctx context.Context, move func(ctx context.Context, m Move) error) error {
	g, moveCtx := errgroup.WithContext(ctx)
	var failed atomic.Bool
	// startMoves starts all moves that can run now. When one of them is complete,
	// it starts those that had to wait for it.
	var startMoves func()
	startMoves = func() {
		for moveCtx.Err() == nil && !failed.Load() {
			m, ok := p.Next()
			if !ok {
				return
			}
			g.Go(func() error {
				defer p.Abandon(m) // does nothing if the move is complete
				if err := move(moveCtx, m); err != nil {
					failed.Store(true) // before Abandon, so that the move does not start again
					return fmt.Errorf("ring: moving %v: %w", m, err)
				}
				p.Complete(m)
				startMoves()
				return nil
			})
		}
	}
	startMoves()
	err := g.Wait()
	remaining := p.Remaining()
	switch {
	case remaining == 0:
		return nil
	case ctx.Err() != nil:
		return errors.Join(transport.ContextError(ctx), err)
	case err != nil:
		return err
	}
	return fmt.Errorf("ring: %d moves are not complete: they were started by another caller, or called runtime.Goexit", remaining)
}
