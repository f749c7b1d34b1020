package binaryvalue

// A trial load decodes a value during its save, to prove that inherited methods lose a part of it. The
// decoder may need a lock that the saver holds, so each trial has a narrow condition. It may also work only
// later, so its failure alone is no proof, unless it has no value to decode into.

import (
	"bytes"
	"encoding"
	"reflect"
)

// decodesThroughNil reports whether the decoder of t can reach only an embedded pointer or interface,
// which is nil at a load. A decoder that can set that field has a pointer receiver, and hides the
// inherited one. It is then in the method set of *t, but not in that of t.
func decodesThroughNil(t reflect.Type) bool {
	if t.Kind() != reflect.Struct || !hasDecoder(t) {
		return false
	}
	for i := range t.NumField() {
		field := t.Field(i)
		if !field.Anonymous {
			continue
		}
		if isIndirect(field.Type) && hasDecoder(field.Type) || decodesThroughNil(field.Type) {
			return true
		}
	}
	return false
}

func hasDecoder(t reflect.Type) bool {
	if t.Kind() == reflect.Interface {
		return t.Implements(reflect.TypeFor[encoding.BinaryUnmarshaler]())
	}
	_, ok := reflect.Zero(t).Interface().(encoding.BinaryUnmarshaler) // Implements would search all methods each time
	return ok
}

// survivesNil is for a type that decodesThroughNil, and so is always loaded as its zero value. It reports
// whether that loses nothing of encoded, as for a type whose methods leave it out on purpose.
func survivesNil(r reflect.Value, encoded []byte, depth int) bool {
	loaded, loads := tryToLoad(r.Type(), encoded, depth)
	return loads && (r.IsZero() || hasEncoding(loaded, encoded, depth))
}

// findLostField returns one of the omitted fields that a successful load leaves zero. Another value is no
// proof of a loss, because equal times and functions can differ for reflection.
func findLostField(t reflect.Type, omitted [][]int, encoded []byte, depth int) (lost reflect.StructField, isLost bool) {
	if len(omitted) == 0 {
		return lost, false
	}
	loaded, loads := tryToLoad(t, encoded, depth)
	if !loads {
		return lost, false
	}
	for _, index := range omitted {
		if field, err := loaded.FieldByIndexErr(index); err != nil || field.IsZero() {
			return t.FieldByIndex(index), true
		}
	}
	return lost, false
}

// losesBypassedEncoding reports whether the decoder restores more of r from its bypassedEncoding than from
// encoded. Different bytes are no proof, because a map has several encodings. Neither is a difference
// between values that never compare equal, such as those with a NaN.
func losesBypassedEncoding(r reflect.Value, encoded []byte, depth int) bool {
	own := bypassedEncoding(r)
	if own == nil || bytes.Equal(own, encoded) {
		return false
	}
	loaded, loads := tryToLoad(r.Type(), encoded, depth)
	if loads && (areEqual(loaded, r) || bytes.Equal(bypassedEncoding(loaded), own)) {
		return false
	}
	fromOwn, loadsOwn := tryToLoad(r.Type(), own, depth)
	if !loads || !loadsOwn {
		return loadsOwn
	}
	loadedAgain, _ := tryToLoad(r.Type(), encoded, depth)
	return areEqual(loaded, loadedAgain) && !areEqual(loaded, fromOwn)
}

// bypassedEncoding returns the result of MarshalBinary if AppendBinary takes its place, and otherwise nil.
func bypassedEncoding(r reflect.Value) []byte {
	defer func() { _ = recover() }() // saving does not need this method, so it must not fail because of it
	v, hasBoth := r.Addr().Interface().(interface {
		encoding.BinaryAppender
		encoding.BinaryMarshaler
	})
	if !hasBoth {
		return nil
	}
	encoded, err := v.MarshalBinary()
	if err != nil {
		return nil
	}
	return encoded
}

// tryToLoad returns a value of the type t, even if the decoder fails.
func tryToLoad(t reflect.Type, encoded []byte, depth int) (loaded reflect.Value, loads bool) {
	defer func() { _ = recover() }() // the decoder of an embedded pointer is called on nil
	loaded = reflect.New(t).Elem()
	return loaded, decodeValue(loaded, bytes.Clone(encoded), depth) == nil // the decoder may modify its argument
}

func areEqual(x, y reflect.Value) bool { return reflect.DeepEqual(x.Interface(), y.Interface()) }
