package quorum_test

import (
	"bytes"
	"cmp"
	"maps"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/vclock"
)

// A ledger knows what a single client has written, and checks every write to every disk.
type ledger struct {
	t        *testing.T
	siblings bool

	mu    sync.Mutex
	live  map[string]string     // by key: the acknowledged value that no later write has replaced
	dots  map[string]vclock.Dot // of each value of Siblings
	disks map[*quorum.Memory]bool
	// removed has the disks that are in no node, and since when. The library cannot know them.
	removed map[*quorum.Memory]time.Time
}

func newLedger(t *testing.T, siblings bool) *ledger {
	return &ledger{
		t: t, siblings: siblings, live: map[string]string{}, dots: map[string]vclock.Dot{},
		disks: map[*quorum.Memory]bool{}, removed: map[*quorum.Memory]time.Time{},
	}
}

func (l *ledger) setLive(key, value string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.live[key] = value; value == "" {
		delete(l.live, key)
	}
}

func (l *ledger) liveValues() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return maps.Clone(l.live)
}

func (l *ledger) swap(old, disk *quorum.Memory) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disks[disk], l.removed[old] = true, time.Now()
	delete(l.removed, disk)
}

// hasValue reports whether a disk has a value. No value is a part of another one.
func hasValue(disk *quorum.Memory, key, value string) bool {
	r, _ := disk.Get(key)
	return bytes.Contains(r.Value, []byte(value))
}

// check is called before a node replaces its record of a key by r.
func (l *ledger) check(node string, disk *quorum.Memory, key string, r quorum.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.disks[disk] = true
	if l.siblings && !r.Version.IsZero() {
		var set vclock.Siblings[[]byte]
		assert.NoError(l.t, set.UnmarshalBinary(r.Value))
		for dot, value := range set.All() {
			if l.dots[string(value)] = cmp.Or(l.dots[string(value)], dot); l.dots[string(value)] != dot {
				l.t.Errorf("invariant %q: %s has a second dot for %s", "one Put is stored once", node, value)
			}
		}
	}
	value, live := l.live[key]
	if !live || !hasValue(disk, key, value) || bytes.Contains(r.Value, []byte(value)) {
		return
	}
	others := 0
	for other := range l.disks {
		// A disk may have confirmed its copy just before it was removed.
		if since, removed := l.removed[other]; other != disk && hasValue(other, key, value) && (!removed || time.Since(since) < stallTime*2) {
			others++
		}
	}
	if others == 0 {
		l.t.Errorf("invariant %q: %s deletes %s=%s at %s", "the last copy stays", node, key, value, time.Now().Format("05.000"))
	}
}
