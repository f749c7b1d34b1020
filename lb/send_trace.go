package lb

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"strings"
	"sync/atomic"

	"github.com/parley-go/parley/internal/callerror"
)

// A sendTrace records how far net/http has come with a request. Its error does not show that. If a
// reused connection breaks, http.Transport sends some requests again, and returns only the error of
// the second dial.
type sendTrace struct {
	triedAttempt
	hooks      httptrace.ClientTrace
	connecting atomic.Bool
	wroteKey   atomic.Bool // an idempotency key, even an empty one, with which http.Transport repeats a request
	// unanswered is set from a request in HTTP/1 until its response. A request with a response was
	// another one, for example for a token. In HTTP/2, the transport repeats only what the server declines.
	unanswered atomic.Bool
}

// attach returns the context for the request. isFailover means that an earlier dial has failed.
func (t *sendTrace) attach(ctx context.Context, isFailover bool) context.Context {
	t.hooks.WroteHeaderField = t.recordField
	t.hooks.GotFirstResponseByte = func() { t.unanswered.Store(false) }
	if isFailover {
		t.hooks.GetConn = func(string) { t.connecting.Store(true) }
		t.hooks.GotConn = func(httptrace.GotConnInfo) { t.connecting.Store(false) }
		ctx = context.WithValue(ctx, callerror.FailoverKey{}, t)
	} else {
		ctx = t.addTo(ctx)
	}
	return httptrace.WithClientTrace(ctx, &t.hooks)
}

func (t *sendTrace) recordField(name string, _ []string) {
	switch {
	case name == "Host": // HTTP/2 has ":authority"
		t.unanswered.Store(true)
	case strings.EqualFold(name, "Idempotency-Key"), strings.EqualFold(name, "X-Idempotency-Key"):
		t.wroteKey.Store(true)
	}
}

// IsConnecting implements callerror.Failover.
func (t *sendTrace) IsConnecting() bool { return t.connecting.Load() }

// markIfSent marks the error of a dial as sent if a backend may have received the request before.
func (t *sendTrace) markIfSent(method string, err error) error {
	sent := t.wroteKey.Load() || t.unanswered.Load() && isReplayed(method)
	if sent && callerror.SafeToRepeat(err) && !callerror.IsRejected(err) {
		return callerror.WithNotSent(err, false)
	}
	return err
}

// isReplayed reports whether http.Transport sends a request without an idempotency key again after
// it has left the client. It repeats other methods only if it could not write a single byte.
func isReplayed(method string) bool {
	switch method {
	case "", http.MethodGet, http.MethodHead, http.MethodOptions, http.MethodTrace:
		return true
	}
	return false
}
