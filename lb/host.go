package lb

import (
	"net/http"
	"strings"
)

// This file decides where RoundTripper may send a request.

// isForService reports whether a request is meant for any backend of the service with the given host.
func isForService(req *http.Request, host string) bool {
	if req.URL.Host == host || req.URL.Host == "" || isSameHost(req.URL.Host, host) {
		return true
	}
	first := req
	for first.Response != nil && first.Response.Request != nil {
		first = first.Response.Request
	}
	// A backend builds its redirects from the Host header that the caller has chosen.
	return first != req && isSameHost(req.URL.Host, first.Host) && isForService(first, host)
}

// isSameHost ignores letter case, and the usual ports, which a redirect to https changes.
func isSameHost(a, b string) bool {
	return strings.EqualFold(withoutUsualPort(a), withoutUsualPort(b))
}

func withoutUsualPort(host string) string {
	if name, ok := strings.CutSuffix(host, ":80"); ok {
		return name
	}
	return strings.TrimSuffix(host, ":443")
}

// redirectTarget returns the backend that a redirect names, or nil if req follows no such redirect.
func (b *Balancer) redirectTarget(req *http.Request) *backend {
	if req.Response == nil {
		return nil
	}
	address := req.URL.Host
	switch {
	case req.URL.Port() != "":
	case req.URL.Scheme == "https":
		address += ":443"
	default:
		address += ":80"
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if be := b.backends[address]; be != nil { // a server can be listed with both usual ports
		return be
	}
	for _, be := range b.order {
		if isSameHost(be.name, address) {
			return be
		}
	}
	return nil
}
