// Package nojson makes encoding/json return an error for a struct without exported fields.
// Otherwise encoding/json would silently save the struct as {} and load nothing.
package nojson

import "errors"

// Refuse is for embedding, under an alias that is not exported.
type Refuse struct{}

// errRefused does not wrap errors.ErrUnsupported. Since Go 1.27, encoding/json replaces such an error
// by its own, so the user would lose the advice.
var errRefused = errors.New("the type has no JSON: save the values that it was created from")

// MarshalJSON returns an error.
func (Refuse) MarshalJSON() ([]byte, error) { return nil, errRefused }

// UnmarshalJSON returns an error.
func (Refuse) UnmarshalJSON([]byte) error { return errRefused }
