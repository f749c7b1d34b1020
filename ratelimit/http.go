package ratelimit

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// A Store holds a limit for each key. Keyed[string] and KeyedWindow[string] are Stores in memory.
// The packages ratelimit/shared and ratelimit/redis have Stores that several servers share.
type Store interface {
	// Take takes n tokens of the key, or none if there are too few. It returns an error if
	// it could not decide.
	Take(ctx context.Context, key string, n int) (Decision, error)
}

// Middleware returns a handler that passes a request on to next if the store has a token
// for the request's key. The function key returns that key. Use ByClientIP,
// ByForwardedFor, or a function of your own, for example one that returns the name of the
// authenticated user. Requests with the same key share a limit, also if the key is "".
//
// A request without a token gets the status 429 Too Many Requests and a Retry-After field
// with the seconds to wait. If the store returns an error, the status is 503 Service
// Unavailable. To let requests pass in that case, wrap the store (see the example of
// Store).
//
// Every response has the fields RateLimit-Policy and RateLimit of
// draft-ietf-httpapi-ratelimit-headers-11:
//
//	RateLimit-Policy: "default";q=20;w=2
//	RateLimit: "default";r=13;t=2
//
// The client may send q requests in w seconds. It has r requests left, which it may send
// at once. t is how many seconds the bucket needs to gain r tokens. After a 429, t is
// the number of seconds to wait. Because q is rounded down, a small burst understates the limit:
// 100 a minute with a burst of 1 gives q=1;w=1. With a burst of 100, it gives q=100;w=60.
//
// With a sliding window, Retry-After is exact as well. But after an allowed request, t only gives the
// average pace: a client that has no requests left may have to wait for up to 1.1 periods.
func Middleware(store Store, key func(*http.Request) string, next http.Handler) http.Handler {
	return MiddlewareFunc(func(r *http.Request) (Decision, error) {
		return store.Take(r.Context(), key(r), 1)
	}, next)
}

// MiddlewareFunc is like Middleware, but calls decide for each request. Use it if some
// requests cost more than others, or to combine several limits with AllowAll. If the
// Limit of the Decision is zero, the response has no RateLimit fields. If you nest several
// middlewares, each adds its own.
func MiddlewareFunc(decide func(*http.Request) (Decision, error), next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		d, err := decide(r)
		if err != nil {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "service unavailable, try again later", http.StatusServiceUnavailable)
			return
		}
		d.SetHeaders(w.Header())
		if d.Allowed {
			next.ServeHTTP(w, r)
			return
		}
		http.Error(w, "too many requests", http.StatusTooManyRequests)
	})
}

// SetHeaders adds the fields that [Middleware] sends: RateLimit-Policy, RateLimit, and for a
// denied request Retry-After. Use it to write a response of your own, for example in JSON.
func (d Decision) SetHeaders(header http.Header) {
	if d.Limit.Events > 0 && d.Limit.Period > 0 {
		var buffer [128]byte
		policy := d.appendPolicy(buffer[:0])
		both := string(d.appendRemaining(policy))
		values := []string{both[:len(policy)], both[len(policy):]} // two allocations for both fields
		addField(header, "Ratelimit-Policy", values[:1:1])
		addField(header, "Ratelimit", values[1:])
	}
	if !d.Allowed && d.RetryAfter != Never {
		header.Set("Retry-After", strconv.FormatInt(max(1, ceilSeconds(d.RetryAfter)), 10))
	}
}

// addField is like header.Add, for a name in its canonical form. The header may keep the slice.
func addField(header http.Header, name string, values []string) {
	if earlier := header[name]; len(earlier) > 0 {
		values = append(earlier, values...)
	}
	header[name] = values
}

// maxInteger is the largest integer in a structured field (RFC 9651, section 3.3.1).
const maxInteger = 999_999_999_999_999

// appendPolicy appends the value of RateLimit-Policy. Its window is the time in which the
// bucket fills, but at least a second.
func (d *Decision) appendPolicy(b []byte) []byte {
	window := max(1, ceilSeconds(d.Limit.timeFor(int64(d.Burst))))
	b = appendString(b, d.Policy)
	b = append(b, ";q="...)
	b = strconv.AppendInt(b, min(maxInteger, d.Limit.eventsIn(time.Duration(window)*time.Second)), 10)
	b = append(b, ";w="...)
	return strconv.AppendInt(b, window, 10)
}

// appendRemaining appends the value of RateLimit.
func (d *Decision) appendRemaining(b []byte) []byte {
	b = appendString(b, d.Policy)
	b = append(b, ";r="...)
	b = strconv.AppendInt(b, min(maxInteger, int64(max(0, d.Remaining))), 10)
	if d.RetryAfter == Never {
		return b
	}
	t := d.RetryAfter
	if d.Allowed {
		t = d.Limit.timeFor(int64(max(1, d.Remaining)))
	}
	b = append(b, ";t="...)
	return strconv.AppendInt(b, max(1, ceilSeconds(t)), 10)
}

// ceilSeconds returns d in seconds, rounded up.
func ceilSeconds(d time.Duration) int64 {
	s := int64(d / time.Second)
	if d%time.Second > 0 {
		s++
	}
	return s
}

// appendString appends a string of a structured field (RFC 9651, section 4.1.6), or
// "default" if s is empty. It replaces characters that are not allowed there by "?".
func appendString(b []byte, s string) []byte {
	if s == "" {
		s = "default"
	}
	b = append(b, '"')
	for i := range len(s) {
		switch c := s[i]; {
		case c < ' ' || c > '~':
			b = append(b, '?')
		case c == '"' || c == '\\':
			b = append(b, '\\', c)
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}

func isPolicyName(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return len(s) <= 64
}
