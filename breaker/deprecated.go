package breaker

import "time"

// CauseProbeTime is never reported, because a probe that hangs does not open the breaker.
//
// Deprecated: Give calls a timeout, and look for [CauseProbeFailed].
const CauseProbeTime Cause = "no verdict in time"

// RetryAfter returns the time from now to Until, or 0 if Until has passed or is not known.
// Package retry does not wait for it: an open breaker ends the retries.
//
// Deprecated: Use the field Until.
func (e *OpenError) RetryAfter() time.Duration { return max(time.Until(e.Until), 0) }
