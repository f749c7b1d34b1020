//go:build at_474f0b2

package behaviour

import (
	"net/http"

	"github.com/parley-go/parley/lb"
)

// The round trippers of this release take no host.

func balancedTransport(b *lb.Balancer, _ string, next http.RoundTripper) http.RoundTripper {
	return lb.RoundTripper(b, next)
}

func balancedByKey(b *lb.Balancer, _ string, key func(*http.Request) string, next http.RoundTripper) http.RoundTripper {
	return lb.RoundTripperFunc(b, key, next)
}
