// Package nojson makes encoding/json return an error for a struct without exported fields.
// Otherwise encoding/json would silently save the struct as {} and load nothing.
package nojson

import (
	"errors"
	"runtime"
	"strings"
)

// Refuse is for embedding, under an alias that is not exported.
type Refuse struct{}

// MarshalJSON returns an error that matches errors.ErrUnsupported.
func (Refuse) MarshalJSON() ([]byte, error) { return nil, refusal{} }

// UnmarshalJSON returns an error that matches errors.ErrUnsupported.
func (Refuse) UnmarshalJSON([]byte) error { return refusal{} }

type refusal struct{}

func (refusal) Error() string {
	return "unsupported operation: the type has no JSON: save the values that it was created from"
}

// Unwrap returns errors.ErrUnsupported to every caller except encoding/json. Since Go 1.27, that
// package replaces a matching error by its own, so the user would lose the advice and the match.
//
// A method MarshalJSONTo with another error is no alternative. It would take precedence over the
// MarshalJSON of a user's struct that embeds one of our types.
func (refusal) Unwrap() error {
	if strings.HasPrefix(callerOfUnwrap(), "encoding/json/") {
		return nil
	}
	return errors.ErrUnsupported
}

// callerOfUnwrap returns the full name of the nearest caller outside package errors.
func callerOfUnwrap() string {
	callers := make([]uintptr, 32)
	n := runtime.Callers(3, callers) // without Callers, this function and refusal.Unwrap
	frames := runtime.CallersFrames(callers[:n])
	for {
		frame, more := frames.Next()
		if !more || !strings.HasPrefix(frame.Function, "errors.") {
			return frame.Function
		}
	}
}
