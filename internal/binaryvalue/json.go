package binaryvalue

import (
	"fmt"
	"reflect"
)

// CheckJSON returns an error if encoding/json leaves out a field that is set, because its struct
// inherits MarshalJSON or MarshalText. Call it after json.Marshal, which refuses a value that contains itself.
func CheckJSON[T any](v T) error { return checkJSON(reflect.ValueOf(v), 0) }

func checkJSON(r reflect.Value, depth int) error {
	if !r.IsValid() || depth > maxDepth || !canContainStruct(r.Type()) {
		return nil
	}
	if r.Kind() == reflect.Pointer || r.Kind() == reflect.Interface {
		return checkJSON(r.Elem(), depth+1)
	}
	for _, encoder := range []method{marshalJSON, marshalText} { // in the order of encoding/json
		if encoder.isIn(r.Type()) {
			if !mayInherit(r.Type(), encoder) {
				return nil
			}
			return checkFieldsInJSON(r, encoder, depth)
		}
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
func checkFieldsInJSON(r reflect.Value, inherited method, depth int) error {
	for i := range r.NumField() {
		f := r.Type().Field(i)
		if !f.IsExported() && !f.Anonymous || f.Tag.Get("json") == "-" || r.Field(i).IsZero() {
			continue
		}
		if inherited != nil && (!f.Anonymous || !inherited.isIn(f.Type)) {
			return fmt.Errorf("%s inherits a method that would save it without the field %s; declare MarshalJSON and UnmarshalJSON", r.Type(), f.Name)
		}
		if err := checkJSON(r.Field(i), depth+1); err != nil {
			return err
		}
	}
	return nil
}

// mayInherit reports whether a type can have a method from an embedded field.
func mayInherit(t reflect.Type, m method) bool {
	if t.Kind() != reflect.Struct {
		return false
	}
	for i := range t.NumField() {
		if f := t.Field(i); f.Anonymous && m.isIn(f.Type) {
			return !isDeclared(t, m) || !seesInheritance(isDeclared)
		}
	}
	return false
}

// canContainStruct spares checkJSON a visit to each byte of a slice.
func canContainStruct(t reflect.Type) bool {
	if t.Kind() == reflect.Slice || t.Kind() == reflect.Array {
		t = t.Elem()
	}
	switch t.Kind() {
	case reflect.Struct, reflect.Pointer, reflect.Interface, reflect.Slice, reflect.Array, reflect.Map:
		return true
	}
	return false
}
