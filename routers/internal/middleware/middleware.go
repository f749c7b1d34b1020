// Package middleware runs net/http middleware inside routers that have their own type of handler.
// The adapters for gin and echo share it.
package middleware

import (
	"context"
	"net/http"
	"sync/atomic"
	"time"
)

// A Runner runs a middleware whose next handler differs for each request. It is safe for concurrent use.
type Runner struct{ handler http.Handler }

// New calls wrap once, so that all requests share any state that wrap creates.
func New(wrap func(http.Handler) http.Handler) *Runner {
	m := &Runner{}
	m.handler = wrap(http.HandlerFunc(m.callNext))
	return m
}

// Serve sends a request through the middleware, which may call next once.
//
// Routers reuse their context for other requests. So if the middleware calls next in another
// goroutine, as http.TimeoutHandler does, Serve waits for it. After Serve, next is not called.
func (m *Runner) Serve(w http.ResponseWriter, r *http.Request, next http.HandlerFunc) {
	c := &call{next: next, done: make(chan struct{})}
	defer c.close()
	m.handler.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), m, c)))
}

func (m *Runner) callNext(w http.ResponseWriter, r *http.Request) {
	c, ok := r.Context().Value(m).(*call)
	if !ok {
		panic("parley: a wrapped middleware must derive its context from that of the request")
	}
	c.run(w, r)
}

// A call is the next handler of one request.
type call struct {
	next    http.HandlerFunc
	decided atomic.Bool   // next has begun, or must not begin anymore
	done    chan struct{} // closed when next has ended
}

func (c *call) run(w http.ResponseWriter, r *http.Request) {
	tooLate := c.decided.Swap(true)
	if tooLate { // without a status, the middleware would see a success
		http.Error(w, "the request has already ended", http.StatusServiceUnavailable)
		return
	}
	defer close(c.done)
	c.next(w, r)
}

func (c *call) close() {
	hasBegun := c.decided.Swap(true)
	if hasBegun {
		<-c.done
	}
	c.next = nil // the context of the request can live much longer
}

// IsLate reports whether the deadline of a request has passed. A handler that has written nothing
// may then have given up, and an outer timeout chooses the status.
func IsLate(r *http.Request) bool {
	deadline, ok := r.Context().Deadline()
	return ok && !time.Now().Before(deadline)
}

// CopyForm gives the outer request the form that a handler has parsed from its copy. Otherwise the
// server would not remove the temporary files of an upload.
func CopyForm(outer, inner *http.Request) {
	if inner.Form != nil {
		outer.Form = inner.Form
		outer.PostForm = inner.PostForm
		outer.MultipartForm = inner.MultipartForm
	}
}
