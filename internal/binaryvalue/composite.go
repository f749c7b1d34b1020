package binaryvalue

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"reflect"
	"slices"
)

// A struct, array, slice, map or pointer is a format number followed by parts, each with its
// length. A nil slice, map or pointer has no bytes at all.
//
//   - A struct has the name and the value of each field that is not zero, sorted by name. So the
//     encoding stays the same when fields are added or reordered.
//   - A map has its keys and values, sorted by the encoding of the keys.
//   - An array or slice has its elements, and a pointer the value that it points to.
const compositeFormat = 1

// maxDepth ends the encoding of a value that contains itself.
const maxDepth = 100

var errTooDeep = fmt.Errorf("%w: the value contains itself, or has more than %d levels", ErrUnsupported, maxDepth)

func isComposite(r reflect.Value) bool {
	return !isBytes(r) && !isEmptyStruct(r) && (canBeNil(r) || r.Kind() == reflect.Struct || r.Kind() == reflect.Array)
}

func canBeNil(r reflect.Value) bool {
	return r.Kind() == reflect.Slice || r.Kind() == reflect.Map || r.Kind() == reflect.Pointer
}

func appendComposite(b []byte, r reflect.Value, depth int) ([]byte, error) {
	if depth > maxDepth {
		return b, errTooDeep
	}
	if canBeNil(r) && r.IsNil() {
		return b, nil
	}
	var parts [][]byte
	var err error
	switch r.Kind() {
	case reflect.Struct:
		parts, err = encodeFields(r, depth)
	case reflect.Map:
		parts, err = encodeEntries(r, depth)
	case reflect.Pointer:
		parts, err = encodeParts(depth, r.Elem())
	default:
		elements := make([]reflect.Value, r.Len())
		for i := range elements {
			elements[i] = r.Index(i)
		}
		parts, err = encodeParts(depth, elements...)
	}
	if err != nil {
		return b, err
	}
	b = append(b, compositeFormat)
	for _, part := range parts {
		b = append(binary.AppendUvarint(b, uint64(len(part))), part...)
	}
	return b, nil
}

func encodeParts(depth int, values ...reflect.Value) (parts [][]byte, err error) {
	for _, value := range values {
		if value.CanFloat() && value.Float() == 0 { // -0 equals 0, so it needs the same encoding
			value = reflect.New(value.Type()).Elem()
		}
		part, err := appendValue(nil, value, depth+1)
		if err != nil {
			return nil, err
		}
		parts = append(parts, part)
	}
	return parts, nil
}

func encodeFields(r reflect.Value, depth int) (parts [][]byte, err error) {
	var pairs [][][]byte
	for i := range r.NumField() {
		field := r.Type().Field(i)
		if field.Name != "_" && !isAccessible(field) {
			return nil, fmt.Errorf("%w: field %s of %s is not exported; export it, or add MarshalBinary and UnmarshalBinary; %s",
				ErrUnsupported, field.Name, r.Type(), ForOtherTypes)
		}
		if field.Name == "_" || r.Field(i).IsZero() {
			continue
		}
		value, err := appendValue(nil, r.Field(i), depth+1)
		if err != nil {
			return nil, inField(field.Name, err)
		}
		pairs = append(pairs, [][]byte{[]byte(field.Name), value})
	}
	return sortedPairs(pairs), nil
}

// isAccessible reports whether a field is exported, or is an embedded struct, whose own fields may be.
func isAccessible(field reflect.StructField) bool {
	return field.IsExported() || field.Anonymous && field.Type.Kind() == reflect.Struct
}

func inField(name string, err error) error {
	if errors.Is(err, errTooDeep) {
		return err
	}
	return fmt.Errorf("field %s: %w", name, err)
}

func encodeEntries(r reflect.Value, depth int) (parts [][]byte, err error) {
	var pairs [][][]byte
	key, value := newEntry(r)
	for entries := r.MapRange(); entries.Next(); {
		key.SetIterKey(entries)
		value.SetIterValue(entries)
		pair, err := encodeParts(depth, key, value)
		if err != nil {
			return nil, err
		}
		decoded := reflect.New(key.Type()).Elem()
		if decodeValue(decoded, pair[0], depth+1) != nil || !decoded.Equal(key) {
			return nil, fmt.Errorf("%w: a key of a %s would be loaded as another key", ErrUnsupported, r.Type())
		}
		pairs = append(pairs, pair)
	}
	return sortedPairs(pairs), nil
}

func newEntry(m reflect.Value) (key, value reflect.Value) {
	return reflect.New(m.Type().Key()).Elem(), reflect.New(m.Type().Elem()).Elem()
}

func sortedPairs(pairs [][][]byte) [][]byte {
	slices.SortFunc(pairs, func(x, y [][]byte) int { return bytes.Compare(x[0], y[0]) })
	return slices.Concat(pairs...)
}

// decodeComposite decodes into r, which is zero.
func decodeComposite(r reflect.Value, data []byte, depth int) error {
	switch {
	case len(data) == 0 && canBeNil(r):
		return nil
	case len(data) > 0 && data[0] > compositeFormat:
		// The encoding does not name its type, so the first byte of a string or number looks like a format.
		return fmt.Errorf("%w, or from a value of another type: format %d of a %s", ErrNewerFormat, data[0], r.Type())
	case len(data) == 0 || data[0] != compositeFormat || depth > maxDepth:
		return notEncodingOf(r)
	}
	parts, ok := splitParts(data[1:])
	switch kind := r.Kind(); {
	case !ok:
	case kind == reflect.Struct && areSortedPairs(parts):
		return decodeFields(r, parts, depth)
	case kind == reflect.Map && areSortedPairs(parts):
		return decodeEntries(r, parts, depth)
	case kind == reflect.Pointer && len(parts) == 1:
		r.Set(reflect.New(r.Type().Elem()))
		return decodeValue(r.Elem(), parts[0], depth+1)
	case kind == reflect.Slice:
		r.Set(reflect.MakeSlice(r.Type(), len(parts), len(parts)))
		return decodeElements(r, parts, depth)
	case kind == reflect.Array && len(parts) == r.Len():
		return decodeElements(r, parts, depth)
	}
	return notEncodingOf(r)
}

func splitParts(data []byte) (parts [][]byte, ok bool) {
	for len(data) > 0 {
		length, n := binary.Uvarint(data)
		if n <= 0 || length > uint64(len(data)-n) {
			return nil, false
		}
		end := n + int(length)
		parts, data = append(parts, data[n:end:end]), data[end:]
	}
	return parts, true
}

func areSortedPairs(parts [][]byte) bool {
	for i := 2; i < len(parts); i += 2 {
		if bytes.Compare(parts[i-2], parts[i]) >= 0 {
			return false
		}
	}
	return len(parts)%2 == 0
}

func decodeFields(r reflect.Value, parts [][]byte, depth int) error {
	for pair := range slices.Chunk(parts, 2) {
		field, found := r.Type().FieldByName(string(pair[0]))
		if !found || len(field.Index) > 1 || !isAccessible(field) {
			return fmt.Errorf("%w: %s has no field %.64q, so its saved value would be lost", ErrUnsupported, r.Type(), pair[0])
		}
		if err := decodeValue(r.Field(field.Index[0]), pair[1], depth+1); err != nil {
			return inField(field.Name, err)
		}
	}
	return nil
}

func decodeEntries(r reflect.Value, parts [][]byte, depth int) error {
	r.Set(reflect.MakeMap(r.Type()))
	for pair := range slices.Chunk(parts, 2) {
		key, value := newEntry(r)
		if err := decodeValue(key, pair[0], depth+1); err != nil {
			return err
		}
		if err := decodeValue(value, pair[1], depth+1); err != nil {
			return err
		}
		r.SetMapIndex(key, value)
	}
	return nil
}

func decodeElements(r reflect.Value, parts [][]byte, depth int) error {
	for i, part := range parts {
		if err := decodeValue(r.Index(i), part, depth+1); err != nil {
			return err
		}
	}
	return nil
}
