// Package opaque makes an encoder fail if it would save a struct without its unexported state. Encoders
// for XML, YAML, TOML and BSON save only exported fields, unless the struct has a method that they know.
//
// The cure is a field, and no method such as MarshalText. A user's struct that embeds one of our types
// would inherit that method. It would then lose its other fields, and could not load its old documents.
package opaque

import "errors"

// Field is the type of an exported field that is always nil. An encoder reaches it only if it calls no
// method of the struct. A decoder never does, because no document has that field.
//
// Make it the first field of the struct, and name it Opaque followed by the name of the struct. Encoders
// drop or refuse fields that a user's struct inherits from two types under the same name.
//
// Field is a channel, because encoders that do not call MarshalText refuse that kind, also with
// omitempty. Only gob skips it, and so gob writes the same type definitions as without it.
type Field chan struct{}

var errOpaque = errors.New("this encoder would save a value of crdt, vclock or ring without its state: " +
	"use MarshalBinary or encoding/json if the type supports them, or else save the values that it was created from")

// MarshalText returns an error that names the alternatives. It has a pointer receiver, because an encoder
// for MessagePack writes nil for a nil value that has this method.
func (*Field) MarshalText() ([]byte, error) { return nil, errOpaque }

// MarshalYAML returns the same error. Encoders for YAML ignore methods with a pointer receiver.
func (Field) MarshalYAML() (any, error) { return nil, errOpaque }

// MarshalTOML returns the same error.
func (Field) MarshalTOML() ([]byte, error) { return nil, errOpaque }
