// Package service keeps the handlers of a node's services. Every implementation of
// transport.Transport uses it, so that Receive, Serve, stop and Close behave the same
// everywhere.
package service

import (
	"context"
	"errors"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/transport"
)

// A Table maps the names of services to their handlers. The zero value is ready to use. All
// methods are safe for concurrent use.
type Table struct {
	receivers registry[Receiver]
	servers   registry[Server]
	running   gate // open until Close; every handler runs inside it
}

// A Receiver handles one-way messages; see transport.Transport.Receive.
type Receiver = func(from string, body []byte)

// A Server handles requests; see transport.Transport.Serve.
type Server = func(ctx context.Context, from string, request []byte) (response []byte, err error)

// ErrExited is the result of a handler that ended its goroutine with runtime.Goexit.
var ErrExited = errors.New("handler exited without an answer")

// Receive registers h; see transport.Transport.
func (t *Table) Receive(name string, h Receiver) (stop func()) {
	return t.receivers.add(name, h)
}

// Serve registers h; see transport.Transport.
func (t *Table) Serve(name string, h Server) (stop func()) {
	return t.servers.add(name, h)
}

// Close removes all handlers, ignores later registrations, and waits until no handler runs.
// A handler that calls Close deadlocks.
func (t *Table) Close() {
	t.receivers.close()
	t.servers.close()
	t.running.close()
}

// Deliver runs the handler of a one-way message on the caller's goroutine. It returns false
// if the service has no handler. It does not allocate.
func Deliver[Name string | []byte](t *Table, name Name, from string, body []byte) bool {
	e := enter(t, &t.receivers, name)
	if e == nil {
		return false
	}
	defer e.leave(t)
	e.handler(from, body)
	return true
}

// Answer runs the handler of a request on the caller's goroutine and passes its result to
// reply, exactly once. response is valid only during that call. The error is
//
//   - transport.ErrNoService if the service has no handler, and in no other case:
//     if a handler returns ErrNoService, reply gets an error with the same text and code;
//   - ErrExited if the handler called runtime.Goexit. Answer does not return then.
//
// Close waits until reply has returned.
func Answer[Name string | []byte](
	ctx context.Context, t *Table, name Name, from string, request []byte, reply Replier,
) {
	e := enter(t, &t.servers, name)
	if e == nil {
		reply.Reply(nil, transport.ErrNoService)
		return
	}
	defer e.leave(t)
	var response []byte
	err := ErrExited
	defer func() {
		result := response
		response = nil // Reply may wait with a copy, and then the original is garbage
		reply.Reply(result, err)
	}()
	response, err = e.handler(ctx, from, request)
	if errors.Is(err, transport.ErrNoService) {
		err = opaque(err)
	}
}

// AfterStop runs f on a goroutine of its own when the stop function of the current handler of
// requests is called, or at once if the service has none. cancel undoes that, as the result of
// context.AfterFunc does.
func (t *Table) AfterStop(name string, f func()) (cancel func() bool) {
	if entries := t.servers.entries.Load(); entries != nil && (*entries)[name] != nil {
		return context.AfterFunc((*entries)[name].stopping, f)
	}
	go f()
	return func() bool { return false }
}

// A Replier takes the result of one request; see Answer.
type Replier interface {
	// Reply takes the response and the error of the handler.
	Reply(response []byte, err error)
}

// A registry maps names to handlers of one kind. Each change replaces the map, so that a
// look-up takes no lock.
type registry[Handler any] struct {
	entries atomic.Pointer[map[string]*entry[Handler]]

	mu     sync.Mutex // serialises changes
	closed bool       // guarded by mu
}

// An entry is one registration of a handler.
type entry[Handler any] struct {
	handler  Handler
	running  gate            // open until stop; every call of handler runs inside it
	stopping context.Context // ends when stop is called
}

// enter returns the entry of name, or nil if there is none. The caller runs the handler and
// then calls leave.
func enter[Handler any, Name string | []byte](t *Table, r *registry[Handler], name Name) *entry[Handler] {
	if !t.running.enter() {
		return nil
	}
	for {
		entries := r.entries.Load()
		if entries == nil || (*entries)[string(name)] == nil {
			t.running.leave()
			return nil
		}
		// An entry leaves the map before its gate closes. If the gate is closed, the map
		// has changed since it was loaded.
		if e := (*entries)[string(name)]; e.running.enter() {
			return e
		}
	}
}

func (e *entry[Handler]) leave(t *Table) {
	e.running.leave()
	t.running.leave()
}

func (r *registry[Handler]) add(name string, h Handler) (stop func()) {
	stopping, beginStop := context.WithCancel(context.Background())
	e := &entry[Handler]{handler: h, stopping: stopping}
	r.change(func(entries map[string]*entry[Handler]) { entries[name] = e })
	return func() {
		r.change(func(entries map[string]*entry[Handler]) {
			if entries[name] == e {
				delete(entries, name)
			}
		})
		beginStop()
		e.running.close()
	}
}

// change applies f to a copy of the map and publishes the copy.
func (r *registry[Handler]) change(f func(entries map[string]*entry[Handler])) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	entries := map[string]*entry[Handler]{}
	if p := r.entries.Load(); p != nil {
		entries = maps.Clone(*p)
	}
	f(entries)
	r.entries.Store(&entries)
}

func (r *registry[Handler]) close() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	r.entries.Store(nil)
}
