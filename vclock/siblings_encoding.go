package vclock

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/parley-go/parley/internal/binaryvalue"
)

const siblingsFormat = 1

// AppendBinary appends the encoding of s to b. The values must be strings, byte
// slices, booleans, numbers, structs with exported fields, collections of these, or
// have MarshalBinary and UnmarshalBinary. For other types, including interfaces such as any, the
// error is ErrUnsupported. It is ErrTooLarge if the context is too large to encode.
func (s Siblings[T]) AppendBinary(b []byte) ([]byte, error) {
	if err := s.clock.checkSize(); err != nil {
		return b, err
	}
	out := appendClock(append(b, siblingsFormat), s.clock)
	out = binary.AppendUvarint(out, uint64(len(s.values)))
	var encoded []byte
	for _, v := range s.values {
		node, _ := s.clock.find(v.dot.Node) // the clock contains every dot
		out = binary.AppendUvarint(out, uint64(node))
		out = binary.AppendUvarint(out, v.dot.Counter)
		var err error
		if encoded, err = binaryvalue.Append(encoded[:0], v.value); err != nil {
			return b, err
		}
		out = appendString(out, encoded)
	}
	return out, nil
}

// MarshalBinary returns the encoding of s, like AppendBinary.
func (s Siblings[T]) MarshalBinary() ([]byte, error) { return s.AppendBinary(nil) }

// UnmarshalBinary replaces s by what AppendBinary encoded. The error is ErrCorrupt,
// ErrNewerFormat or ErrUnsupported, and s is unchanged then.
func (s *Siblings[T]) UnmarshalBinary(data []byte) error {
	r := newReader(data, siblingsFormat)
	decoded := Siblings[T]{clock: r.clock()}
	copyNames(decoded.clock.entries) // a context can outlive the values
	for n := r.uvarint(uint64(len(data))); n > 0 && !r.failed; n-- {
		node, counter := r.uvarint(MaxEntries-1), r.counter()
		encoded := r.take(r.uvarint(uint64(len(data))))
		if r.failed || node >= uint64(decoded.clock.Len()) {
			r.failed = true
			break
		}
		value, err := binaryvalue.Decode[T]([]byte(encoded))
		if errors.Is(err, ErrUnsupported) || errors.Is(err, ErrNewerFormat) {
			return err
		} else if err != nil {
			return fmt.Errorf("%w: value: %w", ErrCorrupt, err)
		}
		dot := Dot{decoded.clock.entries[node].node, counter}
		decoded.values = append(decoded.values, sibling[T]{dot, value})
	}
	if err := r.end(); err != nil {
		return err
	}
	if !decoded.isValid() {
		return fmt.Errorf("%w: siblings are not sorted or not in their clock", ErrCorrupt)
	}
	*s = decoded
	return nil
}

// copyNames moves the names into one new string, so that they do not keep a whole encoding in memory.
func copyNames(entries []entry) {
	size := 0
	for _, e := range entries {
		size += len(e.node)
	}
	var names strings.Builder
	names.Grow(size)
	for i, e := range entries {
		start := names.Len()
		names.WriteString(e.node)
		entries[i].node = names.String()[start:]
	}
}

// isValid reports whether the decoded values are sorted and the clock contains them.
func (s Siblings[T]) isValid() bool {
	for i, v := range s.values {
		if v.dot.Counter == 0 || !s.clock.Contains(v.dot) {
			return false
		}
		if i > 0 && s.values[i-1].dot.Compare(v.dot) >= 0 {
			return false
		}
	}
	return true
}

// String returns the values with their dots, such as [a=2:milk b=1:bread].
func (s Siblings[T]) String() string {
	values := make([]string, len(s.values))
	for i, v := range s.values {
		values[i] = fmt.Sprintf("%v:%v", v.dot, v.value)
	}
	return fmt.Sprint(values)
}

type siblingsJSON[T any] struct {
	Clock  Clock            `json:"clock"`
	Values []siblingJSON[T] `json:"values"`
}

type siblingJSON[T any] struct {
	Dot   Dot `json:"dot"`
	Value T   `json:"value"`
}

// MarshalJSON returns the context and the values with their dots, such as
// {"clock":{"a":2},"values":[{"dot":"a=2","value":"x"}]}. The values follow the rules of
// encoding/json. It returns an error if a value is a string that is not valid UTF-8,
// or a struct that has only unexported fields. It also returns one if a struct inherits its encoder
// from a type such as time.Time, and that method would leave out an exported field that is set.
// The search for such a struct ends when it is 100 fields, elements and pointers deep.
//
// A program that lacks a field of T drops it from JSON without an error, and the replicas then keep
// different values under one dot. So give all replicas a new field before you set it. The binary
// encoding refuses such a value instead.
func (s Siblings[T]) MarshalJSON() ([]byte, error) {
	encoded := siblingsJSON[T]{Clock: s.clock, Values: make([]siblingJSON[T], len(s.values))}
	for i, v := range s.values {
		if err := checkKindForJSON(v.value); err != nil {
			return nil, fmt.Errorf("vclock: JSON would change the %T of write %v: %w", v.value, v.dot, err)
		}
		encoded.Values[i] = siblingJSON[T]{Dot: v.dot, Value: v.value}
	}
	data, err := json.Marshal(encoded)
	if err != nil {
		return nil, err
	}
	for i := range encoded.Values {
		v := &encoded.Values[i]
		if err := binaryvalue.CheckJSON(&v.Value); err != nil {
			return nil, fmt.Errorf("vclock: JSON would change the value of write %v: %w", v.Dot, err)
		}
	}
	return data, nil
}

// checkKindForJSON recognizes strings and structs that encoding/json changes without an error.
func checkKindForJSON(value any) error {
	v := reflect.Indirect(reflect.ValueOf(value))
	if !v.IsValid() || v.IsZero() || binaryvalue.HasJSONEncoder(v.Type()) {
		return nil
	}
	if v.Kind() == reflect.String && !utf8.ValidString(v.String()) {
		return errors.New("it is not valid UTF-8; use []byte, or strings.ToValidUTF8")
	}
	if v.Kind() == reflect.Struct && !slices.ContainsFunc(reflect.VisibleFields(v.Type()), reflect.StructField.IsExported) {
		return errors.New("it has only unexported fields; export them; " + binaryvalue.ForOtherTypes)
	}
	return nil
}

// UnmarshalJSON replaces s by what MarshalJSON encoded. The values may be in any
// order. null leaves s unchanged. The error is ErrCorrupt, and s is unchanged then.
func (s *Siblings[T]) UnmarshalJSON(data []byte) error {
	if string(data) == "null" {
		return nil
	}
	var encoded siblingsJSON[T]
	if err := json.Unmarshal(data, &encoded); err != nil {
		return fmt.Errorf("%w: siblings: %w", ErrCorrupt, err)
	}
	if encoded.Values == nil && encoded.Clock.Len() == 0 {
		return fmt.Errorf("%w: siblings need a clock and values", ErrCorrupt)
	}
	decoded := Siblings[T]{clock: encoded.Clock}
	for _, v := range encoded.Values {
		decoded.values = append(decoded.values, sibling[T]{dot: v.Dot, value: v.Value})
	}
	slices.SortFunc(decoded.values, compareDots[T])
	if !decoded.isValid() {
		return fmt.Errorf("%w: a sibling is repeated or not in its clock", ErrCorrupt)
	}
	*s = decoded
	return nil
}
