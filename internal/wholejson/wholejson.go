// Package wholejson encodes a value as JSON only if decoding gives that value back.
//
// It decodes the text and compares the result with the value. These differences do not count:
//
//   - An empty slice or map may come back as nil.
//   - Fields with the tag `json:"-"`, and the locks of package sync, hold no data.
//   - A value in an interface comes back in the types of encoding/json, such as float64 or map[string]any.
//   - A time.Time keeps its instant and its offset, but not the name of its zone.
//   - A json.RawMessage loses the white space between its tokens, and a nil one comes back as null. From
//     Go 1.27 on, the characters U+2028 and U+2029 in it come back as escapes.
//   - Any other type that declares both its encoder and its decoder decides what belongs to its value.
package wholejson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math/big"
	"reflect"
	"runtime"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parley-go/parley/internal/binaryvalue"
)

// changeTheType is the advice for a value whose exact fault is unknown.
const changeTheType = "give the type fields that JSON can read again, or both MarshalJSON and UnmarshalJSON; " + binaryvalue.ForOtherTypes

var (
	errChanged     = errors.New("JSON would drop or change it: " + changeTheType)
	errInvalidUTF8 = errors.New("a string is not valid UTF-8, so JSON would change it: use []byte, or strings.ToValidUTF8")
	errZone        = errors.New("the offset of a time's zone has seconds, which JSON drops, so the instant would move: store the result of its method UTC")
	errRawMessage  = errors.New("a method of the type around a json.RawMessage would change its text: encode with SetEscapeHTML(false) there, or use []byte")
)

// Unchecked is json.Marshal without the escapes for HTML, which would change a json.RawMessage.
func Unchecked(value any) ([]byte, error) {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(value); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// Marshal is Unchecked, but returns an error if json.Unmarshal would not give the value back. The
// argument must be a pointer to the value.
func Marshal(pointer any) (data []byte, err error) {
	v := reflect.ValueOf(pointer).Elem()
	defer func() {
		switch p := recover().(type) {
		case nil:
		case runtime.Error: // as from a method that a struct inherits from a nil pointer
			data, err = nil, fmt.Errorf("a method of %v for JSON panics: %w", v.Type(), p)
		default:
			panic(p)
		}
	}()
	if data, err = Unchecked(pointer); err != nil {
		return nil, err
	}
	if factsOf(v.Type()).isPlain && !hasReplacement(data) && !hasZoneWithSeconds(v) {
		return data, nil
	}
	if err := binaryvalue.CheckJSON(&pointer); err != nil {
		return nil, err
	}
	if err := decodeAndCompare(v, data); err != nil {
		return nil, err
	}
	return data, nil
}

// IsTextOf reports whether text is exactly the JSON of the value that pointer points to. It calls no method of the
// program, so it returns false for a type that has one for JSON, and also in doubt.
func IsTextOf(text string, pointer any) bool {
	if !factsOf(reflect.TypeOf(pointer).Elem()).isPlain {
		return false
	}
	data, err := Unchecked(pointer)
	return err == nil && string(data) == text
}

// hasReplacement reports whether data may have the character that encoding/json writes for invalid UTF-8.
func hasReplacement(data []byte) bool {
	return bytes.Contains(data, []byte(`\ufffd`)) || bytes.Contains(data, []byte("\ufffd"))
}

func decodeAndCompare(v reflect.Value, data []byte) error {
	back := reflect.New(v.Type())
	if err := json.Unmarshal(data, back.Interface()); err != nil {
		return fmt.Errorf("the value could not be read again: %w: %s", err, changeTheType)
	}
	return compare(v, back.Elem())
}

// compare returns an error unless back, which was decoded, has all of v. It follows only the paths that
// back has, so it ends also if v has a cycle in a field that JSON has dropped.
func compare(v, back reflect.Value) error {
	facts := factsOf(v.Type())
	if facts.mayBeText {
		if err := checkText(v); err != nil {
			return err
		}
	}
	if facts.declares || facts.declaresIfAddressable && v.CanAddr() {
		return compareOpaque(v, back)
	}
	switch v.Kind() {
	case reflect.Interface:
		return compareInterface(v, back)
	case reflect.Pointer:
		if v.IsNil() || back.IsNil() {
			return changedUnless(v.IsNil() == back.IsNil())
		}
		return compare(v.Elem(), back.Elem())
	case reflect.Slice, reflect.Array:
		return compareList(v, back)
	case reflect.Map:
		return compareMap(v, back)
	case reflect.Struct:
		return compareStruct(v, back)
	case reflect.Func:
		return changedUnless(v.IsNil())
	case reflect.String:
		if !utf8.ValidString(v.String()) {
			return errInvalidUTF8
		}
	}
	return changedUnless(v.Equal(back))
}

func changedUnless(same bool) error {
	if same {
		return nil
	}
	return errChanged
}

// checkText returns an error if v has a method for text whose result JSON would change.
func checkText(v reflect.Value) error {
	if !v.CanInterface() || v.IsZero() { // JSON may have left a zero value out, without a call of its method
		return nil
	}
	if text, method := binaryvalue.JSONText(v); !utf8.Valid(text) {
		return fmt.Errorf("%s of %v returns invalid UTF-8, which JSON would replace: let it encode such bytes, as with base64; %s",
			method, v.Type(), binaryvalue.ForOtherTypes)
	}
	return nil
}

func compareTime(t, back time.Time) error {
	if !t.Equal(back) && offsetHasSeconds(t) {
		return errZone
	}
	return changedUnless(t.Equal(back))
}

// offsetHasSeconds is true for the local mean time that most zones begin with, and so for a zero time in them.
func offsetHasSeconds(t time.Time) bool {
	_, offset := t.Zone()
	return offset%60 != 0
}

// escapeSeparators does what encoding/json does from Go 1.27 on, even with SetEscapeHTML(false).
var escapeSeparators = strings.NewReplacer("\u2028", `\u2028`, "\u2029", `\u2029`)

func compareRawMessage(raw, back []byte) error {
	var compact bytes.Buffer
	switch {
	case bytes.Equal(raw, back), len(raw) == 0 && string(back) == "null":
		return nil
	case len(back) == 0:
		return errChanged
	case json.Compact(&compact, raw) != nil || escapeSeparators.Replace(compact.String()) != escapeSeparators.Replace(string(back)):
		return errRawMessage
	}
	return nil
}

// compareOpaque trusts the methods of a type that it does not know. Then it notices only that JSON has left the
// whole value out.
func compareOpaque(v, back reflect.Value) error {
	if v.Type() == reflect.TypeFor[json.RawMessage]() {
		return compareRawMessage(v.Bytes(), back.Bytes())
	}
	if v.Type() == reflect.TypeFor[time.Time]() && v.CanInterface() {
		return compareTime(timeOf(v), timeOf(back))
	}
	if !back.IsZero() || v.IsZero() {
		return nil
	}
	if !v.CanInterface() {
		return errChanged
	}
	if v.CanAddr() {
		v = v.Addr()
	}
	data, err := json.Marshal(v.Interface())
	zero, errZero := json.Marshal(reflect.New(back.Type()).Interface())
	return changedUnless(err == nil && errZero == nil && bytes.Equal(data, zero))
}

func timeOf(v reflect.Value) time.Time {
	t, _ := reflect.TypeAssert[time.Time](v) // the caller has checked the type
	return t
}

func compareList(v, back reflect.Value) error {
	if v.Len() != back.Len() {
		return errChanged
	}
	if v.Type() == reflect.TypeFor[[]byte]() {
		return changedUnless(bytes.Equal(v.Bytes(), back.Bytes()))
	}
	for i := range v.Len() {
		if err := compare(v.Index(i), back.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func compareMap(v, back reflect.Value) error {
	var byText map[string]reflect.Value // the keys of back, for those such as times that == does not recognize
	for key, element := range v.Seq2() {
		if key.Kind() == reflect.String && !utf8.ValidString(key.String()) {
			return errInvalidUTF8
		}
		other := back.MapIndex(key)
		if !other.IsValid() && key.Kind() != reflect.String && factsOf(key.Type()).declares {
			if err := checkText(key); err != nil {
				return err
			}
			if byText == nil {
				byText = map[string]reflect.Value{}
				for k := range back.Seq() {
					byText[textOf(k)] = k
				}
			}
			otherKey, ok := byText[textOf(key)]
			if !ok {
				return errChanged
			}
			if err := compare(key, otherKey); err != nil {
				return err
			}
			other = back.MapIndex(otherKey)
			delete(byText, textOf(key)) // two keys with one text lose an element
		}
		if !other.IsValid() {
			return errChanged
		}
		if err := compare(element, other); err != nil {
			return err
		}
	}
	return changedUnless(v.Len() == back.Len())
}

func textOf(key reflect.Value) string {
	if !key.CanInterface() {
		return ""
	}
	data, _ := json.Marshal(key.Interface()) // it has been encoded before
	return string(data)
}

func compareStruct(v, back reflect.Value) error {
	for i := range v.NumField() {
		switch f := v.Type().Field(i); {
		case holdsNoData(f):
		case f.IsExported(), f.Anonymous && reflect.Indirect(v.Field(i)).Kind() == reflect.Struct:
			if err := compare(v.Field(i), back.Field(i)); err != nil {
				return fmt.Errorf("field %s: %w", f.Name, err)
			}
		case !v.Field(i).IsZero():
			return fmt.Errorf("JSON would drop the field %s of %v: export it, or give it the tag `json:\"-\"`; %s", f.Name, v.Type(), binaryvalue.ForOtherTypes)
		}
	}
	return nil
}

func holdsNoData(f reflect.StructField) bool {
	return f.Tag.Get("json") == "-" || f.Type.PkgPath() == "sync" && strings.HasSuffix(f.Type.Name(), "Mutex")
}

// compareInterface requires that the dynamic value would come back in its own type, and that float64 holds its numbers.
func compareInterface(v, back reflect.Value) error {
	if v.IsNil() || !v.CanInterface() {
		return changedUnless(v.IsNil() && back.IsNil())
	}
	if !back.IsNil() && back.Elem().Type() == v.Elem().Type() {
		return compare(v.Elem(), back.Elem())
	}
	data, err := Unchecked(v.Interface())
	if err != nil {
		return err
	}
	if !utf8.Valid(data) { // as from a json.RawMessage, whose strings are decoded here
		return errInvalidUTF8
	}
	if back.IsNil() && string(data) != "null" {
		return errChanged
	}
	if err := checkNumbers(data); err != nil {
		return err
	}
	return decodeAndCompare(v.Elem(), data)
}

// checkNumbers returns an error if data has a number that is written differently after it has been a float64.
func checkNumbers(data []byte) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	for token, err := d.Token(); err == nil; token, err = d.Token() {
		number, ok := token.(json.Number)
		if !ok || len(number) <= 15 && !strings.ContainsAny(string(number), "eE") {
			continue
		}
		float, _ := number.Float64() // an overflow gives an infinity, which is no rational number
		exact, okExact := new(big.Rat).SetString(string(number))
		rounded, okRounded := new(big.Rat).SetString(strconv.FormatFloat(float, 'g', -1, 64))
		if !okExact || !okRounded || exact.Cmp(rounded) != 0 {
			return errors.New("a number in an interface comes back as a float64, which would round it: give its field an integer type")
		}
	}
	return nil
}
