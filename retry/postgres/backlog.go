package postgres

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/parley-go/parley/internal/wait"
)

// backlogPerConn is how many calls for each connection may run or wait before new claims are held back.
const backlogPerConn = 4

// A backlog holds new claims back while the Store is behind. Each claim leads to two calls of Replace,
// so in a flood their queue would otherwise grow until the responses of handlers are lost.
type backlog struct {
	limit int64
	calls atomic.Int64 // of Claim and Replace
}

// add counts a call that never waits. The caller must call done.
func (b *backlog) add() { b.calls.Add(1) }

// addWhenShort counts a call once the backlog is below its limit. Unless it fails, the caller must call
// done. The pauses grow, so a flood serves the newest calls, which still have time for their statement.
func (b *backlog) addWhenShort(ctx context.Context) error {
	for pause := time.Millisecond; b.calls.Add(1) > b.limit; pause = min(2*pause, 200*time.Millisecond) {
		b.done()
		if err := wait.Sleep(ctx, pause); err != nil {
			return fmt.Errorf("retry/postgres: %d earlier calls are still waiting for the database: %w", b.limit, err)
		}
	}
	return nil
}

func (b *backlog) done() { b.calls.Add(-1) }
