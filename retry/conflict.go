package retry

import (
	"errors"
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"weak"
)

var errEarlierAttempt = errors.New("the outcome of an earlier attempt is unknown")

// An unkeyedWrite records whether any attempt of a write without an idempotency key may have made its
// change. Its methods are safe for concurrent use. A nil *unkeyedWrite stands for any other request.
type unkeyedWrite struct {
	mu        sync.Mutex
	begun     int
	running   int
	uncertain error // of the latest attempt that may have made the change
}

// newUnkeyedWrite returns nil for a request that cannot conflict with itself: it only reads, it is never
// sent twice, or the server answers for all attempts with its key.
func newUnkeyedWrite(req *http.Request) *unkeyedWrite {
	if safeMethod(req.Method) || !idempotent(req) || sendsKey(req) {
		return nil
	}
	if afterUncertainAttempt.contains(req.Response) {
		return &unkeyedWrite{uncertain: errEarlierAttempt}
	}
	return &unkeyedWrite{}
}

func sendsKey(req *http.Request) bool {
	return strings.TrimSpace(req.Header.Get(KeyHeader)) != "" || strings.TrimSpace(req.Header.Get(otherKeyHeader)) != ""
}

func (w *unkeyedWrite) beginAttempt() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.begun++
	w.running++
}

func (w *unkeyedWrite) endAttempt(req *http.Request, resp *http.Response, err error) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	switch {
	case err != nil:
		if progressOf(req.Context(), err) == maybeSent {
			w.uncertain = withoutHint(err)
		}
	case resp.StatusCode >= http.StatusInternalServerError:
		w.uncertain = &StatusError{resp.StatusCode, resp.Header}
	case resp.StatusCode < http.StatusMultipleChoices, afterUncertainAttempt.contains(resp): // a hedge can discard a success
		w.uncertain = errEarlierAttempt
	}
}

// result returns what the caller gets in place of the final response or error. If the change may have been
// made, a conflict becomes ErrConflict, and a response after which the write can go on is remembered.
func (w *unkeyedWrite) result(resp *http.Response, err error) (*http.Response, error) {
	if w == nil {
		return resp, err
	}
	w.mu.Lock()
	attempts, uncertain := w.begun, w.uncertain
	if w.running > 0 { // a hedge that is cancelled
		uncertain = errEarlierAttempt
	}
	w.mu.Unlock()
	if uncertain == nil {
		return resp, err
	}
	status := statusOf(err) // the error of a hedge includes a conflict if the other call has got no response
	if resp != nil {
		status = resp.StatusCode
	}
	switch {
	case status == http.StatusConflict, status == http.StatusPreconditionFailed:
		if resp != nil {
			_ = resp.Body.Close()
		} else if e, ok := err.(*ExhaustedError); ok && statusOf(e.Cause) == 0 {
			uncertain = e.Cause // such as the end of the context
		}
		advice := fmt.Sprintf("status %d; read the data to find out", status)
		return nil, &ExhaustedError{Attempts: attempts, Last: uncertain, Cause: ErrConflict, progress: maybeSent, advice: advice}
	case resp != nil && status >= http.StatusTemporaryRedirect && status < http.StatusInternalServerError:
		afterUncertainAttempt.add(resp)
	}
	return resp, err
}

// afterUncertainAttempt has the responses to writes whose change another attempt may have made. An outer round
// tripper of this package looks there, and so does the request that follows a redirect. Only the response
// reaches them, and it has no field for that: other layers replace its Request and Body, and callers
// read and forward its Header.
var afterUncertainAttempt = responseSet{members: map[weak.Pointer[http.Response]]bool{}}

// A responseSet forgets a response when nothing else refers to it. Its methods are safe for concurrent use.
type responseSet struct {
	mu      sync.Mutex
	members map[weak.Pointer[http.Response]]bool
}

func (s *responseSet) add(resp *http.Response) {
	key := weak.Make(resp)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.members[key] = true
	runtime.AddCleanup(resp, s.remove, key)
}

func (s *responseSet) remove(key weak.Pointer[http.Response]) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.members, key)
}

func (s *responseSet) contains(resp *http.Response) bool {
	if resp == nil {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.members[weak.Make(resp)]
}
