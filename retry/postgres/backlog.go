package postgres

import (
	"container/list"
	"context"
	"fmt"
	"sync"

	"github.com/parley-go/parley/transport"
)

// backlogPerConn is how many calls for each connection may run or wait before claims and polls are held back.
const backlogPerConn = 4

// A backlog holds new claims back while the Store is behind. Each claim leads to two calls of Replace,
// so in a flood their queue would otherwise grow until the responses of handlers are lost.
//
// The polls of Wait stand in the same line, because they share a pool with the claims. Otherwise hundreds
// of polls would compete with a few admitted claims for each free connection.
type backlog struct {
	limit int64

	mu    sync.Mutex
	calls int64     // of Claim and Replace, and polls
	held  list.List // a channel for each call that is held back, the oldest first
}

// add counts a call that never waits. The caller must call done.
func (b *backlog) add() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls++
}

// addWhenShort counts a call once the backlog is below its limit. Unless it fails, the caller must call done.
func (b *backlog) addWhenShort(ctx context.Context) error {
	b.mu.Lock()
	if b.calls < b.limit {
		b.calls++
		b.mu.Unlock()
		return nil
	}
	admitted := make(chan struct{})
	place := b.held.PushBack(admitted)
	b.mu.Unlock()

	select {
	case <-admitted:
		return nil
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	select {
	case <-admitted:
		return nil
	default:
		b.held.Remove(place)
		return fmt.Errorf("retry/postgres: %d earlier calls are still waiting for the database: %w", b.calls, transport.ContextError(ctx))
	}
}

// done ends a call, and admits the oldest one that is held back if there is room.
func (b *backlog) done() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.calls--
	if oldest := b.held.Front(); oldest != nil && b.calls < b.limit {
		b.calls++
		close(b.held.Remove(oldest).(chan struct{}))
	}
}
