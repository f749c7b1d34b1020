//go:build !at_474f0b2

package behaviour

import "github.com/parley-go/parley/lb"

var (
	balancedTransport = lb.RoundTripper
	balancedByKey     = lb.RoundTripperFunc
)
