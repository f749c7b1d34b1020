package quorum

import (
	"encoding/base64"
	"fmt"
	"slices"
	"sync"

	"github.com/cespare/xxhash/v2"

	"github.com/parley-go/parley/internal/codec"
)

// The text of a session with maxSessionKeys is just below maxSessionText bytes.
const (
	maxSessionKeys = 47
	maxSessionText = 1 << 10
)

// A Session makes reads with a low Read.R safe for one user: on whichever node the user
// reads, the result is never older than what the user has written or read before. Pass
// it in the [Read] and [Write] of all the user's operations.
//
// A Session remembers the versions of the last 47 keys. If Read.R owners answer with
// the remembered version, the read returns it, even in a minority, and even if another
// user has written a newer one. Every other read waits for a quorum, as a default read
// does. A session stays valid when nodes lose their disks or the members change.
// A session that is empty or belongs to another store is safe, but its reads wait
// for a quorum.
//
// The zero Session is ready to use. All methods are safe for concurrent use. A Session
// must not be copied.
//
// These are "read your writes" and "monotonic reads" of Terry et al., "Session
// Guarantees for Weakly Consistent Replicated Data", 1994, for each key.
type Session struct {
	mu      sync.Mutex
	entries sessionEntries // guarded by mu
}

// sessionEntries has the least recently used key first.
type sessionEntries []*sessionEntry

// A sessionEntry never changes, so that its address tells whether it was replaced.
type sessionEntry struct {
	key     uint64 // hash
	version uint64 // hash; 0: unknown
}

func (e *sessionEntries) code(c *codec.Codec) {
	for i := range codec.Len(c, (*[]*sessionEntry)(e), maxSessionKeys) {
		if c.Decoding {
			(*e)[i] = &sessionEntry{}
		}
		codec.Fixed(c, &(*e)[i].key)
		codec.Fixed(c, &(*e)[i].version)
	}
}

func hashVersion(v Version) uint64 {
	if v.IsZero() {
		return 0
	}
	return xxhash.Sum64(encode(v.code))
}

// matches reports whether v is the remembered version. e may be nil.
func (e *sessionEntry) matches(v Version) bool {
	return e != nil && e.version != 0 && e.version == hashVersion(v)
}

func (s *Session) find(key uint64) int {
	return slices.IndexFunc(s.entries, func(e *sessionEntry) bool { return e.key == key })
}

// begin returns the entry of a key when an operation begins. s may be nil.
func (s *Session) begin(key string) *sessionEntry {
	if s == nil {
		return nil
	}
	e := &sessionEntry{key: xxhash.Sum64String(key)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.find(e.key); i >= 0 {
		e = s.entries[i]
		s.entries = slices.Delete(s.entries, i, i+1)
	} else if len(s.entries) == maxSessionKeys {
		s.entries = slices.Delete(s.entries, 0, 1)
	}
	s.entries = append(s.entries, e)
	return e
}

// end remembers the version of an operation. If a concurrent operation has ended with
// another version, the session cannot tell which is newer, and forgets both.
func (s *Session) end(began *sessionEntry, v Version) {
	if s == nil {
		return
	}
	e := &sessionEntry{began.key, hashVersion(v)}
	s.mu.Lock()
	defer s.mu.Unlock()
	if i := s.find(e.key); i >= 0 {
		if s.entries[i] != began && *s.entries[i] != *e {
			e.version = 0
		}
		s.entries[i] = e
	}
}

// MarshalText returns at most 1 KiB of letters, digits, "-" and "_", for a cookie or a
// header. The text has hashes of keys and versions. A user who changes it can only make
// that user's own reads older. The error is always nil.
func (s *Session) MarshalText() ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return base64.RawURLEncoding.AppendEncode(nil, encode(format1, s.entries.code)), nil
}

// UnmarshalText replaces s by what MarshalText has encoded. An empty text is an empty
// session. If it fails with [ErrCorrupt] or [ErrNewerFormat], s is unchanged.
func (s *Session) UnmarshalText(text []byte) error {
	if len(text) > maxSessionText {
		return fmt.Errorf("%w: session has %d bytes: must have at most %d", ErrCorrupt, len(text), maxSessionText)
	}
	var entries sessionEntries
	if len(text) > 0 {
		data, err := base64.RawURLEncoding.AppendDecode(nil, text)
		if err != nil {
			return fmt.Errorf("%w: session: %w", ErrCorrupt, err)
		}
		if err := decode(data, format1, entries.code); err != nil {
			return err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.entries = entries
	return nil
}
