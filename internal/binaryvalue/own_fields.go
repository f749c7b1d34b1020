package binaryvalue

// The check in this file must give the verdicts of release 14. If it refused more, some stored values
// could not be saved again. If it refused less, a decoder's default could replace a field unnoticed.

import (
	"fmt"
	"reflect"
)

// checkNotOnlyEmbedded refuses a struct that is saved as one embedded field would be alone, although it
// has set another exported field.
func checkNotOnlyEmbedded(r reflect.Value, encoded []byte, depth int) error {
	if r.Kind() != reflect.Struct || depth > maxDepth {
		return nil
	}
	for i := range r.NumField() {
		embedded := reflect.Indirect(r.Field(i))
		if !r.Type().Field(i).Anonymous || !embedded.IsValid() {
			continue
		}
		others := setFieldsBeside(r, i)
		if len(others) == 0 {
			continue
		}
		if isSavedAs(withMethods(embedded), encoded, depth+1) {
			return omittedField(r.Type(), embedded.Type(), r.Type().Field(others[0]))
		}
	}
	return nil
}

// isSavedAs reports whether r alone would be accepted, and have this encoding. It must not use the trial
// load of checkEmbedded, because the decoder of the outer struct may restore what that finds missing.
func isSavedAs(r reflect.Value, encoded []byte, depth int) bool {
	if !hasEncoding(r, encoded, depth) {
		return false
	}
	if encode, decoder := methodsOf(r); (encode == nil) != (decoder == nil) {
		return checkLoads(r, encoded, depth) == nil
	}
	return checkNotOnlyEmbedded(r, encoded, depth) == nil
}

// setFieldsBeside returns the indexes of the exported fields of r that are not zero, except i.
func setFieldsBeside(r reflect.Value, i int) (indexes []int) {
	for j := range r.NumField() {
		if j != i && r.Type().Field(j).IsExported() && !r.Field(j).IsZero() {
			indexes = append(indexes, j)
		}
	}
	return indexes
}

func omittedField(outer, embedded reflect.Type, field reflect.StructField) error {
	return fmt.Errorf("%w: %s is encoded as its embedded %s, without the field %s", ErrUnsupported, outer, embedded, field.Name)
}
