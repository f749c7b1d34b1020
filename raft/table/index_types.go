package table

// This file knows the Go types that an index can have. What it returns for a type goes into the definition, whose hash
// identifies the index. So it takes no text from encoding/json, which versions of Go spell in different ways.

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"time"
)

// field returns what Apply needs to know of a place.
func (p place) field() (field, error) {
	t := p.value.Type()
	k, err := kindOf(withoutPointer(t))
	if err != nil {
		return field{}, err
	}
	zero, err := zeroOf(t, k)
	return field{path: p.path, kind: k, zero: zero, pointers: p.pointers}, err
}

func kindOf(t reflect.Type) (kind, error) {
	zero := reflect.Zero(t)
	switch {
	case t == reflect.TypeFor[time.Time]():
		return timeKind, nil
	case t == reflect.TypeFor[json.Number]():
		return 0, errors.New("a json.Number has no order: use an integer or a float")
	case hasOwnJSON(t):
		return 0, fmt.Errorf("%v has its own methods for JSON, so its order is unknown: give it MarshalText and UnmarshalText "+
			"instead, or store the value in a field that is a string, a number or a time.Time", t)
	case hasOwnText(t):
		return stringKind, checkTextMethods(t)
	case t.Kind() == reflect.String:
		return stringKind, nil
	case zero.CanInt() || zero.CanUint():
		return integerKind, nil
	case t.Kind() == reflect.Float64:
		return floatKind, nil
	case t.Kind() == reflect.Float32:
		return float32Kind, nil
	case t.Kind() == reflect.Bool:
		return boolKind, nil
	}
	return 0, fmt.Errorf("a field of type %v has no order: use a string, a number, a bool, a time.Time or a type with MarshalText", t)
}

func implements[I any](t reflect.Type) bool {
	return reflect.PointerTo(t).Implements(reflect.TypeFor[I]())
}

// hasOwnJSON also counts the methods that only Go 1.27 and later call, so that all versions refuse the same types.
// Earlier versions lack their interfaces.
func hasOwnJSON(t reflect.Type) bool {
	_, encodesTo := reflect.PointerTo(t).MethodByName("MarshalJSONTo")
	_, decodesFrom := reflect.PointerTo(t).MethodByName("UnmarshalJSONFrom")
	return encodesTo || decodesFrom || implements[json.Marshaler](t) || implements[json.Unmarshaler](t)
}

func hasOwnText(t reflect.Type) bool {
	return implements[encoding.TextMarshaler](t) || implements[encoding.TextAppender](t) || implements[encoding.TextUnmarshaler](t)
}

// checkTextMethods returns an error unless each version of Go both writes and reads the type as the same string.
// Only Go 1.27 and later call AppendText.
func checkTextMethods(t reflect.Type) error {
	isString := t.Kind() == reflect.String
	writes := implements[encoding.TextMarshaler](t) || (isString && !implements[encoding.TextAppender](t))
	reads := implements[encoding.TextUnmarshaler](t) || isString
	if !writes || !reads {
		return fmt.Errorf("%v has only some of the methods for text: give it both MarshalText and UnmarshalText", t)
	}
	return nil
}

// isText is true for a type whose entries are in the order of its MarshalText, which need not be that of its values.
func isText(t reflect.Type) bool {
	t = withoutPointer(t)
	return t != reflect.TypeFor[time.Time]() && hasOwnText(t)
}

// zeroOf returns field.zero for a type of a kind.
func zeroOf(t reflect.Type, k kind) (string, error) {
	switch {
	case t.Kind() == reflect.Pointer:
		return "null", nil
	case k == stringKind:
		return zeroText(t)
	case k == boolKind:
		return "false", nil
	case k == timeKind:
		return `"0001-01-01T00:00:00Z"`, nil
	}
	return "0", nil
}

var (
	quoteContent = strings.NewReplacer(`\`, `\\`, `"`, `\"`) // unquote needs no other escapes
	errTwoTexts  = errors.New("its MarshalText and AppendText differ, and versions of Go differ on which they call: " +
		"give the type both, with the same result")
)

// zeroText returns the quoted text of a zero value. It is empty if the type has none, like an enum that begins
// with 1, whose MarshalText may fail or panic for 0.
func zeroText(t reflect.Type) (quoted string, _ error) {
	defer func() { _ = recover() }()
	text, err := textOf(reflect.New(t).Elem())
	switch {
	case errors.Is(err, errTwoTexts):
		return "", err
	case err == nil:
		quoted = `"` + quoteContent.Replace(text) + `"`
	}
	return quoted, nil
}

// textOf returns the string that JSON stores for an addressable value of stringKind.
func textOf(v reflect.Value) (string, error) {
	marshaler, ok := reflect.TypeAssert[encoding.TextMarshaler](v.Addr())
	if !ok {
		return v.String(), nil
	}
	text, err := marshaler.MarshalText()
	if err != nil {
		return "", err
	}
	if appender, ok := marshaler.(encoding.TextAppender); ok { // a struct may have inherited it
		appended, err := appender.AppendText(nil)
		if err != nil || string(appended) != string(text) {
			return "", fmt.Errorf("%v: %w", v.Type(), errTwoTexts)
		}
	}
	return string(text), nil
}

// ordered returns the bytes that the entries of the rows with a value have for a field. It also takes values that
// no row can have, such as an infinity, because they can be the limit of a range.
func ordered[K any](f field, value K) (string, error) {
	b, err := appendGoValue(nil, f, reflect.ValueOf(&value).Elem())
	return string(b), err
}

// appendGoValue is field.appendOrdered for an addressable value.
func appendGoValue(b []byte, f field, v reflect.Value) ([]byte, error) {
	if v.IsZero() { // it may be nil, or have no text
		return f.appendOrdered(b, ""), nil
	}
	v = reflect.Indirect(v)
	b = append(b, tagValue)
	switch {
	case f.kind == stringKind:
		text, err := textOf(v)
		return appendString(b, text), err
	case f.kind == boolKind:
		return appendBool(b, v.Bool()), nil
	case f.kind == timeKind:
		instant, _ := reflect.TypeAssert[time.Time](v) // no other type has this kind
		return appendTime(b, instant), nil
	case v.CanUint():
		return appendInteger(b, false, v.Uint()), nil
	case v.CanInt() && v.Int() < 0:
		return appendInteger(b, true, -uint64(v.Int())), nil
	case v.CanInt():
		return appendInteger(b, false, uint64(v.Int())), nil
	case math.IsNaN(v.Float()):
		return nil, errors.New("NaN has no order")
	}
	return appendFloat(b, v.Float()), nil
}
