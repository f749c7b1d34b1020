// Package saturate computes with settings that have no upper bound. Programs set them to
// math.MaxInt64 to mean "unlimited", so their sums and multiples must not overflow.
//
// Cap a setting once, with its defaults, if many places compute with it. Otherwise use Add and Mul.
package saturate

import (
	"math"
	"time"
)

// Caps that no process reaches.
const (
	// MaxWait is for timeouts and intervals. It leaves room for a factor of 250.
	MaxWait = 365 * 24 * time.Hour
	// MaxBytes is for sizes. It leaves room for a factor of 8,000.
	MaxBytes = 1 << 50
)

// Add returns a+b, or math.MaxInt64 if that is less. b must not be negative.
func Add[T ~int64](a, b T) T { return min(a, math.MaxInt64-b) + b }

// Mul returns a*b, or math.MaxInt64 if that is less. Neither may be negative.
func Mul[T ~int64](a, b T) T {
	if b > 0 && a > math.MaxInt64/b {
		return math.MaxInt64
	}
	return a * b
}
