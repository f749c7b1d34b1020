package table

// Like state.go, this file decides results, so it belongs to the format and must never change.

import (
	"math"
	"time"
)

const (
	maxTTL  = int64(100 * 365 * 24 * time.Hour)
	maxTime = math.MaxInt64 - maxTTL // of the table, so that any TTL can start
)

// An expiry says when a row is due. It is a time of the table, or never, or the negated TTL until a tick has
// started that. So the lowest expiry of some rows tells whether a tick has work among them, of either kind.
type expiry int64

const (
	never   expiry = math.MaxInt64
	zeroTTL expiry = 0 // only in a Table, whose writes are then refused
)

// unstarted returns the expiry of a row that is written with a TTL, in nanoseconds.
func unstarted(ttl int64) expiry { return expiry(-min(max(ttl, 1), maxTTL)) }

func (e expiry) hasTTL() bool      { return e != never }
func (e expiry) isUnstarted() bool { return e < 0 }
func (e expiry) isRunning() bool   { return e.hasTTL() && !e.isUnstarted() }

// isValid reports whether a state can have the expiry.
func (e expiry) isValid() bool { return int64(e) >= -maxTTL }

// needsTickAt reports whether a tick at a time would start the TTL, or delete the row.
func (e expiry) needsTickAt(now int64) bool { return int64(e) <= now }

// startedAt returns the expiry after a tick has started the TTL.
func (e expiry) startedAt(now int64) expiry { return expiry(now) - e }

// leftAt returns the time until the row needs a tick, which is 0 if it does already.
func (e expiry) leftAt(now int64) int64 {
	if e.needsTickAt(now) {
		return 0
	}
	return int64(e) - now
}

// encode returns the number in commands and snapshots, in which never takes one byte.
func (e expiry) encode() uint64 { return uint64(never - e) }

func decodeExpiry(number uint64) expiry { return never - expiry(number) }
