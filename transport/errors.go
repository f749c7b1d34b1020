package transport

import (
	"errors"
	"fmt"
)

// Errors of every Transport. Match them with errors.Is: they are wrapped in an error that
// names the node and the service.
var (
	// ErrClosed means that this Transport has been closed.
	ErrClosed = errors.New("transport: closed")
	// ErrUnreachable means that there is no connection to the node, or that it was lost. A
	// request that had been sent may have been handled. It was certainly not handled if the
	// error has a method NotSent() bool that returns true, which errors.As finds.
	ErrUnreachable = errors.New("transport: node unreachable")
	// ErrOverflow means that a queue is full or that too many calls are in flight. The
	// message or request was not handled.
	ErrOverflow = errors.New("transport: overflow")
	// ErrTooLarge means that a message, request or response is over the limit. A request
	// that is too large was not handled. If the response is too large, the handler ran.
	ErrTooLarge = errors.New("transport: message too large")
	// ErrNoService means that the node was reached and has no handler for the service.
	ErrNoService = errors.New("transport: no such service")
	// ErrInvalidName means that the name of a node or service is empty or longer than
	// MaxName bytes.
	ErrInvalidName = errors.New("transport: invalid name")
)

// ErrDenied means that the node was reached and does not permit this caller to make the
// request. The node has not acted on it, and another attempt gets the same answer. A handler
// that refuses a caller returns an error that wraps ErrDenied. Because it is a [Code], it
// reaches the caller over every Transport, and package retry makes no further attempt.
const ErrDenied = Code("transport: permission denied")

// A Code is an error that keeps its identity from a handler to its caller. Declare it as a
// constant of 1 to MaxName bytes that both sides know:
//
//	const ErrNotFound = transport.Code("not found")
//
// If the handler returns it or wraps it, errors.Is(err, ErrNotFound) is true for the error
// of Call. If an error wraps several codes, the caller gets the first.
//
// A Code is an answer of a service that works. By default, packages breaker and lb count no
// failure, and package retry makes no further attempt.
type Code string

// Error returns the code.
func (c Code) Error() string { return string(c) }

// A RemoteError is an error that a handler on another node returned. It has only the text
// and the [Code] of that error, so errors.Is and errors.As find nothing else that the
// handler wrapped.
type RemoteError struct {
	Node    string // the node that was called
	Service string // the service that was called
	Message string // the text of the handler's error
	Code    Code   // the code that errors.As finds in the handler's error; "" if there is none
}

// Unwrap returns the Code, or nil if there is none.
func (e *RemoteError) Unwrap() error {
	if e.Code == "" {
		return nil
	}
	return e.Code
}

// Error returns the message with the names of the service and the node.
func (e *RemoteError) Error() string {
	return fmt.Sprintf("transport: %s on %s: %s", e.Service, e.Node, e.Message)
}

// CheckName returns an ErrInvalidName unless name has 1 to MaxName bytes. kind is "node" or
// "service" and appears in the error.
func CheckName(kind, name string) error {
	if n := len(name); n == 0 || n > MaxName {
		return fmt.Errorf("%w: a %s name has 1 to %d bytes, this one has %d", ErrInvalidName, kind, MaxName, n)
	}
	return nil
}
