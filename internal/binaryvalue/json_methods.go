package binaryvalue

// This file knows which methods encoding/json calls. Its new implementation, the default from Go 1.27 on, calls
// more of them. So json_old.go and json_new.go each have the lists jsonEncoders and jsonDecoders, in the order
// in which encoding/json prefers them.

import (
	"encoding"
	"encoding/json"
	"reflect"
)

// A jsonMethod is an encoder or a decoder that encoding/json calls.
type jsonMethod struct {
	in     reflect.Type // the interface that has only this method
	lookUp method

	// overriddenBy names the methods that a struct must declare if it inherits this encoder.
	overriddenBy string
	// text calls this encoder. It is nil unless the result is a text, which encoding/json quotes.
	text func(receiver reflect.Value) ([]byte, error)
}

func (m *jsonMethod) name() string { return m.in.Method(0).Name }

const marshalAndUnmarshalJSON = "MarshalJSON with a value receiver, and UnmarshalJSON"

var (
	marshalJSON = &jsonMethod{
		in:           reflect.TypeFor[json.Marshaler](),
		lookUp:       func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("MarshalJSON") },
		overriddenBy: marshalAndUnmarshalJSON,
	}
	marshalText = &jsonMethod{
		in:           reflect.TypeFor[encoding.TextMarshaler](),
		lookUp:       func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("MarshalText") },
		overriddenBy: marshalAndUnmarshalJSON,
		text:         func(v reflect.Value) ([]byte, error) { return v.Interface().(encoding.TextMarshaler).MarshalText() },
	}
	unmarshalJSON = &jsonMethod{
		in:     reflect.TypeFor[json.Unmarshaler](),
		lookUp: func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("UnmarshalJSON") },
	}
	unmarshalText = &jsonMethod{
		in:     reflect.TypeFor[encoding.TextUnmarshaler](),
		lookUp: func(t reflect.Type) (reflect.Method, bool) { return t.MethodByName("UnmarshalText") },
	}
)

// encoderOf returns the encoder that encoding/json calls for a value, or nil. It ignores methods with a pointer
// receiver unless the value is addressable, which one in a map is not.
func encoderOf(t reflect.Type, addressable bool) *jsonMethod {
	if addressable {
		t = reflect.PointerTo(t)
	}
	return firstOf(jsonEncoders, t)
}

// decoderOf returns the decoder that encoding/json calls for a type, or nil.
func decoderOf(t reflect.Type) *jsonMethod { return firstOf(jsonDecoders, reflect.PointerTo(t)) }

func firstOf(methods []*jsonMethod, receiver reflect.Type) *jsonMethod {
	for _, m := range methods {
		if receiver.Implements(m.in) {
			return m
		}
	}
	return nil
}

// HasJSONEncoder reports whether encoding/json calls a method to encode an addressable value of a type.
func HasJSONEncoder(t reflect.Type) bool { return encoderOf(t, true) != nil }

// HasJSONDecoder reports whether encoding/json calls a method to decode a value of a type.
func HasJSONDecoder(t reflect.Type) bool { return decoderOf(t) != nil }

// MayBeJSONText reports whether encoding/json encodes some values of a type with a method for text.
func MayBeJSONText(t reflect.Type) bool {
	return isForText(encoderOf(t, true)) || isForText(encoderOf(t, false))
}

func isForText(encoder *jsonMethod) bool { return encoder != nil && encoder.text != nil }

// JSONText returns the text that encoding/json would quote for v, and the name of the method that makes it.
// The text is nil if encoding/json calls no such method, or if that fails.
func JSONText(v reflect.Value) (text []byte, methodName string) {
	encoder := encoderOf(v.Type(), v.CanAddr())
	if !isForText(encoder) {
		return nil, ""
	}
	if v.CanAddr() {
		v = v.Addr()
	}
	text, err := encoder.text(v)
	if err != nil {
		return nil, ""
	}
	return text, encoder.name()
}
