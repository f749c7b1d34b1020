package consumer

import "time"

const (
	slowestRate     = 16 << 10 // bytes a second
	maxTransferTime = time.Minute
	maxDoublings    = 2
)

// A TransferLimit says how long a late response may still take. A transport does not show the
// progress of a call, so only the size can tell a slow response from a lost one.
type TransferLimit struct{ doublings int }

// For returns the time for a number of bytes.
func (l *TransferLimit) For(bytes int) time.Duration {
	const perByte = time.Second / slowestRate
	return min(time.Duration(bytes), maxTransferTime/perByte) * perByte << l.doublings
}

// Raise follows a response that was given up, in case it was only slow.
func (l *TransferLimit) Raise() { l.doublings = min(l.doublings+1, maxDoublings) }

// Reset follows a response with messages that was not late.
func (l *TransferLimit) Reset() { l.doublings = 0 }
