package binaryvalue

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"sync"
)

// CheckJSON returns an error if encoding/json leaves out a field that is set, because its struct
// inherits an encoder such as MarshalJSON. Call it after json.Marshal, which refuses a value that contains itself.
// The value must have had an address there, as in a slice.
//
// The whole search ends at the first part that is too deep. That can be a cycle through a field
// that encoding/json skips, and its paths are too many to visit.
func CheckJSON[T any](v *T) error {
	if err := checkJSON(reflect.ValueOf(v).Elem(), 0); !errors.Is(err, errTooDeep) {
		return err
	}
	return nil
}

func checkJSON(r reflect.Value, depth int) error {
	if !r.IsValid() || !canContainInheritance(r.Type()) {
		return nil
	}
	if depth > maxDepth {
		return errTooDeep
	}
	if r.Kind() == reflect.Pointer || r.Kind() == reflect.Interface {
		return checkJSON(r.Elem(), depth+1)
	}
	if encoder := encoderOf(r.Type(), r.CanAddr()); encoder != nil {
		if !mayInherit(r.Type(), encoder.lookUp) {
			return nil
		}
		return checkFieldsInJSON(r, encoder, depth)
	}
	if r.Kind() == reflect.Struct {
		return checkFieldsInJSON(r, nil, depth)
	}
	for _, element := range r.Seq2() {
		if err := checkJSON(element, depth+1); err != nil {
			return err
		}
	}
	return nil
}

// checkFieldsInJSON checks the fields of a struct. inherited is its encoder, or nil if it has none.
func checkFieldsInJSON(r reflect.Value, inherited *jsonMethod, depth int) error {
	for i := range r.NumField() {
		f := r.Type().Field(i)
		if !isInJSON(f) || r.Field(i).IsZero() {
			continue
		}
		if inherited != nil && (!f.Anonymous || !inherited.lookUp.isIn(f.Type)) {
			return fmt.Errorf("%s inherits %s, which would save it without the field %s; declare %s; %s",
				r.Type(), inherited.name(), f.Name, inherited.overriddenBy, ForOtherTypes)
		}
		if err := checkJSON(r.Field(i), depth+1); err != nil {
			return err
		}
	}
	return nil
}

func isInJSON(f reflect.StructField) bool {
	return (f.IsExported() || f.Anonymous) && f.Tag.Get("json") != "-"
}

// DeclaresJSON reports whether a type has an encoder for encoding/json and the matching decoder, and inherits
// neither. The encoder must be a method of the value, unless that is addressable.
func DeclaresJSON(t reflect.Type, addressable bool) bool {
	encoder := encoderOf(t, addressable)
	decoder := decoderOf(t)
	return encoder != nil && decoder != nil && !mayInherit(t, encoder.lookUp) && !mayInherit(t, decoder.lookUp)
}

// mayInherit reports whether a type can have a method from an embedded field.
func mayInherit(t reflect.Type, m method) bool {
	if t.Kind() != reflect.Struct || !m.isIn(t) {
		return false
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.Anonymous && m.isIn(f.Type) {
			return !isDeclared(t, m) || !seesInheritance(isDeclared)
		}
	}
	return false
}

// inheritingTypes holds the result of canContainInheritance for each reflect.Type.
var inheritingTypes sync.Map

// canContainInheritance spares checkJSON a visit to values in which no struct can inherit an encoder.
func canContainInheritance(t reflect.Type) bool {
	can, ok := inheritingTypes.Load(t)
	if !ok {
		can = reachesInheritance(t, map[reflect.Type]bool{})
		inheritingTypes.Store(t, can)
	}
	return can.(bool)
}

func reachesInheritance(t reflect.Type, seen map[reflect.Type]bool) bool {
	if seen[t] {
		return false
	}
	seen[t] = true
	switch t.Kind() {
	case reflect.Interface:
		return true
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		return reachesInheritance(t.Elem(), seen)
	case reflect.Struct:
		for i := range t.NumField() {
			if f := t.Field(i); isInJSON(f) && reachesInheritance(f.Type, seen) {
				return true
			}
		}
	}
	return slices.ContainsFunc(jsonEncoders, func(m *jsonMethod) bool { return mayInherit(t, m.lookUp) })
}
