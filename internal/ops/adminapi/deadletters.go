package adminapi

import (
	"encoding/json"
	"errors"
	"strings"
	"unicode/utf8"
)

// A DeadLetterRequest selects dead letters of a group. It is a type of its own, so that the other routes of
// a queue refuse a key as an unknown field.
type DeadLetterRequest struct {
	QueueRequest
	// Key or KeyBase64 selects the messages with that key. The empty key selects those without one.
	Key       Optional[string] `json:"key,omitzero"`
	KeyBase64 Optional[[]byte] `json:"keyBase64,omitzero"`
}

// HasKey reports whether the request selects by key.
func (r *DeadLetterRequest) HasKey() bool { return r.Key.Set || r.KeyBase64.Set }

// SetKey makes the request select a key, which may have any bytes.
func (r *DeadLetterRequest) SetKey(key string) { r.Key, r.KeyBase64 = keyFields(key) }

// keyFields sets the one of two fields that can hold a key.
func keyFields(key string) (text Optional[string], base64 Optional[[]byte]) {
	if survivesJSON(key) {
		return Optional[string]{key, true}, base64
	}
	return text, Optional[[]byte]{[]byte(key), true}
}

// survivesJSON is false if text has invalid UTF-8, or U+FFFD, with which a JSON decoder replaces that.
func survivesJSON(text string) bool { return !strings.ContainsRune(text, utf8.RuneError) }

// Check returns an error if the key is ambiguous.
func (r *DeadLetterRequest) Check() error { return checkKey(r.Key, r.KeyBase64) }

func checkKey(text Optional[string], base64 Optional[[]byte]) error {
	if text.Set && base64.Set {
		return errors.New("the request has both key and keyBase64")
	}
	if !survivesJSON(text.Value) {
		return errors.New("the key has invalid UTF-8 or the character U+FFFD: send it as keyBase64")
	}
	return nil
}

// Selects reports whether the request applies to the dead letter of a message.
func (r *DeadLetterRequest) Selects(offset uint64, key string) bool {
	return (r.Offset == nil || *r.Offset == offset) &&
		(!r.Key.Set || r.Key.Value == key) && (!r.KeyBase64.Set || string(r.KeyBase64.Value) == key)
}

// An Optional is a field that may be missing, but not null. A script that has found no key must not
// select all dead letters.
type Optional[T any] struct {
	Value T
	Set   bool
}

// MarshalJSON returns the value.
func (o Optional[T]) MarshalJSON() ([]byte, error) { return json.Marshal(o.Value) }

// UnmarshalJSON sets the value, and refuses null.
func (o *Optional[T]) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		return errors.New("a key must not be null")
	}
	o.Set = true
	return json.Unmarshal(data, &o.Value)
}
