package retry

import (
	"bytes"
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/parley-go/parley/transport"
)

// A memoryStore is the Store of a single server. When it is full, it evicts the oldest
// responses. It never evicts a claim, because a repeated request would run the handler a
// second time.
type memoryStore struct {
	maxEntries int
	maxBytes   int64

	mu        sync.Mutex // guards the fields below
	entries   map[string]*entry
	responses list.List // the entries with a response, the oldest first
	bytes     int64     // the size of all responses
	evicted   uint64    // responses that were removed before they expired
}

// An entry is the value of one key.
type entry struct {
	key      string
	value    []byte
	expires  time.Time
	changed  chan struct{} // closed when the value changes
	response *list.Element // in memoryStore.responses; nil if the value is a claim
}

// entryBytes is a high estimate for the memory of an entry without the fields and the body
// of its response.
const entryBytes = 1 << 10

// memoryLease is the lease of claims in a memoryStore that no other process uses. The lease
// never expires, because the claims are lost anyway if the process crashes. A short lease
// would end while the process is suspended, and the handler would run twice.
const memoryLease = 100 * 365 * 24 * time.Hour

var errStoreFull = errors.New("retry: a handler is running for every key in the store")

func newMemoryStore(maxEntries int, maxBytes int64) *memoryStore {
	return &memoryStore{maxEntries: maxEntries, maxBytes: maxBytes, entries: map[string]*entry{}}
}

// Claim implements Store. If the store is full of claims, the error is errStoreFull.
func (s *memoryStore) Claim(_ context.Context, key string, claim []byte, lease time.Duration) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for oldest := s.oldest(); oldest != nil && !oldest.expires.After(now); oldest = s.oldest() {
		s.remove(oldest)
	}
	if e := s.entries[key]; e != nil {
		if e.expires.After(now) {
			return e.value, nil
		}
		s.remove(e)
	}
	if len(s.entries) >= s.maxEntries && !s.evict() {
		return nil, errStoreFull
	}
	s.entries[key] = &entry{key: key, value: claim, expires: now.Add(lease), changed: make(chan struct{})}
	return nil, nil
}

// Replace implements Store.
func (s *memoryStore) Replace(_ context.Context, key string, old, value []byte, ttl time.Duration) (bool, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.current(key, old)
	switch {
	case e == nil:
		return false, nil
	case len(value) == 0:
		s.remove(e)
		return true, nil
	}
	e.expires = time.Now().Add(ttl)
	if bytes.Equal(old, value) {
		return true, nil
	}
	s.remove(e)
	e.value, e.changed = value, make(chan struct{})
	s.entries[key] = e
	e.response = s.responses.PushBack(e)
	s.bytes += e.size()
	for s.bytes > s.maxBytes && s.evict() {
	}
	return true, nil
}

// Wait implements Store.
func (s *memoryStore) Wait(ctx context.Context, key string, old []byte) error {
	for {
		s.mu.Lock()
		e := s.current(key, old)
		if e == nil {
			s.mu.Unlock()
			return nil
		}
		changed, expired := e.changed, time.NewTimer(time.Until(e.expires))
		s.mu.Unlock()
		select {
		case <-changed:
		case <-expired.C: // unless the claim has been renewed
		case <-ctx.Done():
			expired.Stop()
			return transport.ContextError(ctx)
		}
		expired.Stop()
	}
}

// current returns the entry of a key if its value equals the argument old and has not expired.
func (s *memoryStore) current(key string, old []byte) *entry {
	if e := s.entries[key]; e != nil && bytes.Equal(e.value, old) && e.expires.After(time.Now()) {
		return e
	}
	return nil
}

// evict removes the oldest response before it expires. It returns false if there is none.
func (s *memoryStore) evict() bool {
	oldest := s.oldest()
	if oldest == nil {
		return false
	}
	s.remove(oldest)
	s.evicted++
	return true
}

func (s *memoryStore) oldest() *entry {
	if front := s.responses.Front(); front != nil {
		return front.Value.(*entry)
	}
	return nil
}

func (s *memoryStore) remove(e *entry) {
	close(e.changed)
	delete(s.entries, e.key)
	if e.response != nil {
		s.responses.Remove(e.response)
		s.bytes -= e.size()
	}
}

// size estimates the memory of an entry with a response.
func (e *entry) size() int64 { return entryBytes + int64(len(e.value)) }
