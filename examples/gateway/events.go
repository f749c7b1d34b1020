package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"time"
)

const maxEvent = 1 << 20 // bytes

var (
	errSilent    = errors.New("the server was silent for too long")
	errLongEvent = errors.New("an event is longer than 1 MiB")
)

// An eventWatcher is a round tripper for streamed requests. It shows a balancer, a breaker or a retry
// what happens after status 200, so it belongs inside them. This file needs no other.
//
// It holds the response back until the second event, because servers send the first one before the
// model has begun. An error event among these two becomes a status, and another failure an error of
// RoundTrip. Later, an error event, a silence or an end without [DONE] is an error of Read.
type eventWatcher struct {
	next    http.RoundTripper
	silence time.Duration // the longest wait for the header, and for each event
}

func (w eventWatcher) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(r.Context())
	timer := time.AfterFunc(w.silence, func() { cancel(errSilent) })
	stop := func() { timer.Stop(); cancel(nil) }
	resp, err := w.next.RoundTrip(r.WithContext(ctx))
	if err != nil {
		stop()
		if context.Cause(ctx) == errSilent {
			err = errSilent // next may report a cancellation, which would not count against the server
		}
		return nil, err
	}
	if !isEventStream(resp) {
		resp.Body = stoppingBody{resp.Body, resp.Body, stop} // the timer also limits this body
		return resp, nil
	}
	events := &watchedEvents{lines: bufio.NewReader(resp.Body), timer: timer, silence: w.silence, left: w.silence}
	resp.Body = stoppingBody{events, resp.Body, stop}
	for events.count < 2 && events.err == nil {
		events.readNext()
	}
	if failure, ok := errors.AsType[*errorEvent](events.err); ok {
		_ = resp.Body.Close()
		resp.StatusCode, resp.Status, resp.ContentLength = failure.status, "", int64(len(failure.data))
		resp.Header = http.Header{"Content-Type": {"application/json"}}
		resp.Body = io.NopCloser(bytes.NewReader(failure.data))
	} else if events.err != nil && events.err != io.EOF {
		_ = resp.Body.Close()
		return nil, events.err
	}
	return resp, nil
}

func isEventStream(resp *http.Response) bool {
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type"))
	return resp.StatusCode == http.StatusOK && mediaType == "text/event-stream"
}

type stoppingBody struct {
	io.Reader
	body io.Closer
	stop func()
}

func (b stoppingBody) Close() error { defer b.stop(); return b.body.Close() }

// watchedEvents reads whole events, and ends after [DONE].
type watchedEvents struct {
	lines         *bufio.Reader
	timer         *time.Timer // runs only during a read, because a slow client is not the server's fault
	silence, left time.Duration
	count         int // of events with data
	held          bytes.Buffer
	err           error
}

func (w *watchedEvents) Read(p []byte) (int, error) {
	for w.held.Len() == 0 && w.err == nil {
		w.readNext()
	}
	if w.held.Len() > 0 {
		return w.held.Read(p)
	}
	return 0, w.err
}

func (w *watchedEvents) readNext() {
	start := time.Now()
	w.timer.Reset(w.left)
	text, data, err := readEvent(w.lines)
	switch inTime := w.timer.Stop(); {
	case !inTime:
		w.err = errSilent
	case err == io.EOF:
		w.err = fmt.Errorf("the stream has ended without [DONE]: %w", io.ErrUnexpectedEOF)
	case err != nil:
		w.err = err
	case len(data) == 0: // a comment keeps the connection open, but does not show that the model works
		w.left -= time.Since(start)
		if w.count >= 2 {
			w.held.Write(text)
		}
	default:
		w.left = w.silence
		w.count++
		if w.err = findError(data); w.err != nil {
			return
		}
		w.held.Write(text)
		if isDone(data) {
			w.err = io.EOF
		}
	}
}

func isDone(data []byte) bool { return string(data) == "[DONE]" }

// readEvent returns the text of the next server-sent event, and its data. It accepts LF and CRLF.
func readEvent(lines *bufio.Reader) (text, data []byte, err error) {
	for start := 0; ; {
		part, err := lines.ReadSlice('\n')
		text = append(text, part...)
		switch {
		case len(text) > maxEvent:
			return nil, nil, errLongEvent
		case err == bufio.ErrBufferFull:
			continue
		case err != nil:
			return nil, nil, err
		}
		line := bytes.TrimRight(text[start:], "\r\n")
		start = len(text)
		if len(line) == 0 {
			return text, bytes.TrimSpace(data), nil
		}
		if value, ok := bytes.CutPrefix(line, []byte("data:")); ok {
			data = append(append(data, '\n'), value...)
		} else if value, ok := bytes.CutPrefix(line, []byte("error:")); ok { // from older versions of llama.cpp
			data = fmt.Appendf(data, "\n{\"error\":%s}", value)
		}
	}
}

// An errorEvent is an error that a server has reported after status 200.
type errorEvent struct {
	status int // the server's code if that blames the request, and otherwise 503
	data   []byte
}

func (e *errorEvent) Error() string { return fmt.Sprintf("the server reports %.200q", e.data) }

// findError returns an *errorEvent if data is a JSON object with an error.
func findError(data []byte) error {
	var event map[string]*json.RawMessage
	if !bytes.Contains(data, []byte(`"error"`)) || json.Unmarshal(data, &event) != nil || event["error"] == nil {
		return nil
	}
	var details struct{ Code int }
	if json.Unmarshal(*event["error"], &details) == nil && details.Code >= 400 && details.Code < 500 {
		return &errorEvent{details.Code, data}
	}
	return &errorEvent{http.StatusServiceUnavailable, data}
}
