package service

import (
	"errors"
	"fmt"

	"github.com/parley-go/parley/transport"
)

// RemoteError returns what the caller gets if a handler on node has returned err.
func RemoteError(node, service string, err error) *transport.RemoteError {
	remote := &transport.RemoteError{Node: node, Service: service, Message: err.Error()}
	if errors.As(err, &remote.Code) && len(remote.Code) > transport.MaxName {
		remote.Message = fmt.Sprintf("the error's code has %d bytes, the limit is %d: %v", len(remote.Code), transport.MaxName, err)
		remote.Code = ""
	}
	return remote
}

// An opaqueError has the text and the code of a handler's error, and hides everything else
// that it wraps.
type opaqueError struct {
	text string
	code transport.Code
}

func opaque(err error) error {
	e := &opaqueError{text: err.Error()}
	errors.As(err, &e.code)
	return e
}

func (e *opaqueError) Error() string { return e.text }
func (e *opaqueError) Unwrap() error { return e.code }
