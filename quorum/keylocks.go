package quorum

import (
	"context"
	"sync"
	"time"
)

// keyLocks has a lock for each key that is being updated. The zero value has none. It is safe for
// concurrent use.
type keyLocks struct {
	mu   sync.Mutex
	held map[string]keyLock // guarded by mu
}

type keyLock struct {
	since    time.Time
	released chan struct{} // nil until someone waits
}

func (l *keyLocks) lock(ctx context.Context, key string) error {
	for !l.tryLock(key) {
		if err := l.wait(ctx, key); err != nil {
			return err
		}
	}
	return nil
}

func (l *keyLocks) tryLock(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, locked := l.held[key]; locked {
		return false
	}
	if l.held == nil {
		l.held = map[string]keyLock{}
	}
	l.held[key] = keyLock{since: time.Now()}
	return true
}

func (l *keyLocks) unlock(key string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if released := l.held[key].released; released != nil {
		close(released)
	}
	delete(l.held, key)
}

func (l *keyLocks) isLocked(key string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	_, locked := l.held[key]
	return locked
}

// wait waits for the present holder of a key, if there is one.
func (l *keyLocks) wait(ctx context.Context, key string) error {
	l.mu.Lock()
	released := l.releaseOf(key)
	l.mu.Unlock()
	if released == nil {
		return nil
	}
	return receive(ctx, released)
}

// waitForAll waits for the present holders of all keys.
func (l *keyLocks) waitForAll(ctx context.Context) error {
	var releases []chan struct{}
	l.mu.Lock()
	for key := range l.held {
		releases = append(releases, l.releaseOf(key))
	}
	l.mu.Unlock()
	for _, released := range releases {
		if err := receive(ctx, released); err != nil {
			return err
		}
	}
	return nil
}

// releaseOf returns a channel that unlock closes, or nil if the key is free. The caller holds mu.
func (l *keyLocks) releaseOf(key string) chan struct{} {
	lock, locked := l.held[key]
	if locked && lock.released == nil {
		lock.released = make(chan struct{})
		l.held[key] = lock
	}
	return lock.released
}

// longest returns for how long the oldest lock has been held.
func (l *keyLocks) longest() (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, lock := range l.held {
		longest = max(longest, time.Since(lock.since))
	}
	return longest
}
