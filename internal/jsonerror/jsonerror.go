// Package jsonerror makes errors that encoding/json writes as their text, and not as {}.
//
// A struct with an error field uses these errors instead of a method MarshalJSON. Such a method
// would be promoted to a user's struct that embeds it, which would lose its other fields.
package jsonerror

import "errors"

// New is like errors.New. Use it for errors that callers may compare with ==.
func New(text string) error { return Wrap(errors.New(text)) }

// Wrap returns an error that has the text of err and wraps it. It returns nil if err is nil.
func Wrap(err error) error {
	if err == nil {
		return nil
	}
	return &textError{err}
}

type textError struct{ error }

func (e *textError) Unwrap() error                { return e.error }
func (e *textError) MarshalText() ([]byte, error) { return []byte(e.Error()), nil }
