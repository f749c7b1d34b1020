package retry

import "time"

// ErrAfter is the same error as ErrRetryAfter.
//
// Deprecated: Use [ErrRetryAfter].
var ErrAfter = ErrRetryAfter

// Late calls HedgeDelay.
//
// Deprecated: Use [Latency.HedgeDelay].
func (l *Latency) Late() (delay time.Duration, ok bool) { return l.HedgeDelay() }
