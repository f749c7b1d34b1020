package table

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/internal/wholejson"
	"github.com/parley-go/parley/transport/sim"
)

// A probe is a field of a type, both as Go and as Apply find it.
type probe struct {
	numbers []int // of the struct fields that lead to it
	t       reflect.Type
	field   field
}

// probesOf declares each field of a type that an index can have. It returns the refusals too.
func probesOf(t testing.TB, root reflect.Type) (probes []probe, refusals []error) {
	empty := reflect.New(root).Elem()
	places := placesIn(empty)
	for _, p := range leavesOf(root, nil) {
		v, found := p.in(empty)
		require.True(t, found, "a selector could not reach the field %v of %v", p.numbers, root)
		place, err := placeAt(places, v.Addr())
		if err != nil {
			refusals = append(refusals, err)
			continue
		}
		declared, err := place.field()
		require.NoError(t, err)
		c := codec.Decoder(codec.Append(nil, declared.code))
		p.field.code(c)
		require.True(t, c.Done())
		probes = append(probes, p)
	}
	return probes, refusals
}

func leavesOf(t reflect.Type, numbers []int) (leaves []probe) {
	switch {
	case isIndexable(withoutPointer(t)):
		return []probe{{numbers: numbers, t: t}}
	case !isStruct(t):
		return nil
	}
	for i := range withoutPointer(t).NumField() {
		leaves = append(leaves, leavesOf(withoutPointer(t).Field(i).Type, append(slices.Clip(numbers), i))...)
	}
	return leaves
}

// in returns the field within a value. Behind a nil pointer it is not found, and zero.
func (p probe) in(v reflect.Value) (_ reflect.Value, found bool) {
	for _, i := range p.numbers {
		v = reflect.Indirect(v)
		if !v.IsValid() {
			return reflect.New(p.t).Elem(), false
		}
		v = v.Field(i)
	}
	return v, true
}

// A reading is what Go and Apply make of one field of a row.
type reading struct {
	row   string
	value reflect.Value
	entry string
}

// read requires that a lookup of the decoded field searches where Apply puts the row.
func (p probe) read(t *testing.T, row string, decoded reflect.Value) reading {
	var doc document
	doc.parse(row)
	entry := string(p.field.appendOrdered(nil, doc.find(p.field)))
	value, _ := p.in(decoded)
	lookup, err := appendGoValue(nil, p.field, value)
	require.NoError(t, err)
	if string(lookup) != entry {
		t.Fatalf("Go reads the field %q as the %v %v, and searches %q, but the entry is %q\nrow: %s\ntype: %v",
			p.field.path, p.t, reflect.Indirect(value), lookup, entry, row, decoded.Type())
	}
	return reading{row: row, value: value, entry: entry}
}

// dependsOnVersionOfGo is true if null may follow a net.IP under the same name. Only Go before 1.27 then clears it.
func (p probe) dependsOnVersionOfGo(row string) bool {
	if p.t != reflect.TypeFor[net.IP]() || len(p.field.path) == 0 {
		return false
	}
	name := strings.ToLower(`"` + p.field.path[len(p.field.path)-1] + `":`)
	_, afterValue, _ := strings.Cut(strings.ToLower(row), name+`"`)
	return strings.Contains(afterValue, name+"null")
}

// compareInGo is the order that By promises. Of two long strings that begin alike, it is certain only that they differ.
func compareInGo(a, b reflect.Value) (order int, isCertain bool) {
	if isNone(a) || isNone(b) {
		return cmp.Compare(oneIf(!isNone(a)), oneIf(!isNone(b))), true
	}
	a = reflect.Indirect(a)
	b = reflect.Indirect(b)
	switch x := a.Addr().Interface().(type) {
	case *time.Time:
		return x.Compare(b.Interface().(time.Time)), true
	case encoding.TextMarshaler:
		first, _ := x.MarshalText() // only none has no text
		second, _ := b.Addr().Interface().(encoding.TextMarshaler).MarshalText()
		return compareStrings(string(first), string(second))
	}
	switch {
	case a.CanInt():
		return cmp.Compare(a.Int(), b.Int()), true
	case a.CanUint():
		return cmp.Compare(a.Uint(), b.Uint()), true
	case a.CanFloat():
		return cmp.Compare(a.Float(), b.Float()), true
	case a.Kind() == reflect.Bool:
		return cmp.Compare(oneIf(a.Bool()), oneIf(b.Bool())), true
	}
	return compareStrings(a.String(), b.String())
}

func isNone(v reflect.Value) bool {
	return v.IsZero() && (v.Kind() == reflect.Pointer || v.Type() == reflect.TypeFor[grade]())
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

func compareStrings(a, b string) (order int, isCertain bool) {
	return strings.Compare(a, b), min(len(a), len(b)) <= 1024 || a[:1024] != b[:1024]
}

// requireOrder also requires that nothing after an entry's field can change its order.
func (p probe) requireOrder(t *testing.T, a, b reading) {
	want, isCertain := compareInGo(a.value, b.value)
	got := strings.Compare(a.entry, b.entry)
	isRight := got == want || (!isCertain && got != 0 && want != 0)
	continues := got != 0 && strings.HasPrefix(a.entry, b.entry)
	if !isRight || continues {
		t.Fatalf("Go compares the %v at %q as %d, but the entries are %q and %q\nrows: %s\nand: %s",
			p.t, p.field.path, want, a.entry, b.entry, a.row, b.row)
	}
}

// rows draws what some versions of a program write. Half of the writes keep the unknown fields of the row before.
func (d *drawer) rows(versions []reflect.Type) (rows []string) {
	for range 60 {
		v := reflect.New(oneOf(d, versions...))
		d.fill(v.Elem())
		data, err := wholejson.Marshal(v.Interface())
		if err != nil { // Put refuses the value
			continue
		}
		row := string(data)
		if len(rows) > 0 && d.IntN(2) == 0 {
			row = withUnknownFields(v.Type().Elem(), rows[len(rows)-1], row)
		}
		rows = append(rows, row)
	}
	return rows
}

// withUnknownFields is keepUnknown for a drawn type. It also returns the merges that keepUnknown would reject.
func withUnknownFields(t reflect.Type, stored, next string) string {
	v := reflect.New(t).Interface()
	if json.Unmarshal([]byte(stored), v) != nil {
		return next
	}
	known, err := wholejson.Unchecked(v)
	if err != nil {
		return next
	}
	merged, _ := merge(parse(stored), parse(string(known)), parse(next))
	return merged.String()
}

// compareVersions lets each version index the rows of all, and returns how many entries it has compared.
func compareVersions(t *testing.T, d *drawer, versions ...reflect.Type) (compared int) {
	rows := d.rows(versions)
	for _, version := range versions {
		probes, refusals := probesOf(t, version)
		for _, err := range refusals {
			require.True(t, d.hasTwins, "%v: %v", version, err)
			require.ErrorContains(t, err, "two fields")
		}
		readings := make([][]reading, len(probes))
		for _, row := range rows {
			decoded := reflect.New(version)
			if json.Unmarshal([]byte(row), decoded.Interface()) != nil {
				continue
			}
			for i, p := range probes {
				if !p.dependsOnVersionOfGo(row) {
					readings[i] = append(readings[i], p.read(t, row, decoded.Elem()))
				}
			}
		}
		for i, p := range probes {
			compared += len(readings[i])
			slices.SortFunc(readings[i], func(a, b reading) int { return strings.Compare(a.entry, b.entry) })
			for j := 1; j < len(readings[i]); j++ {
				p.requireOrder(t, readings[i][j], readings[i][j-1])
			}
		}
	}
	return compared
}

// These versions have what reflect.StructOf cannot make: embedded structs that are not exported.
type (
	stamps struct {
		Created time.Time  `json:"created,omitzero"`
		Deleted *time.Time `json:"deleted"`
	}
	home struct {
		City string
		Zip  int32 `json:",omitempty"`
	}
	Contact struct {
		stamps
		Email string
	}
	firstCustomer struct {
		stamps
		home  `json:"home"`
		Email label   `json:"email"`
		Dash  float64 `json:"-,"` //lint:ignore SA5008 The name is a dash.
	}
	secondCustomer struct {
		*Contact
		Home *home
		Dash float32 `json:"-,omitzero"` //lint:ignore SA5008 The name is a dash.
	}
)

func TestEntriesAgreeWithDecodedFields(t *testing.T) {
	sim.Seeds(t, 5, func(t *testing.T, seed uint64) {
		d := &drawer{Rand: rand.New(rand.NewPCG(seed, 0))}
		declared := compareVersions(t, d, reflect.TypeFor[firstCustomer](), reflect.TypeFor[secondCustomer](), reflect.TypeFor[*secondCustomer]())
		family := oneOf(d, typeFamilies...)
		whole := compareVersions(t, d, oneOf(d, family...), reflect.PointerTo(oneOf(d, family...)))
		drawn := 0
		for programs := 0; programs < 3 || drawn == 0; programs++ {
			require.Less(t, programs, 100, "no drawn type has a field to compare")
			d.hasTwins = false
			sketches := d.sketches(0)
			drawn += compareVersions(t, d, d.version(sketches), d.version(sketches), d.version(sketches))
		}
		require.Positive(t, declared)
		require.Positive(t, whole)
		t.Logf("compared %d entries", declared+whole+drawn)
	})
}

// A program that changes both the case of a name and its type leaves a null after the value that the older one writes.
func TestKeptNullClearsOnlyAPointer(t *testing.T) {
	type older struct {
		Email string
		Home  home
	}
	type newer struct {
		Email *string `json:"email"`
		Home  *home   `json:"home"`
	}
	stored, err := encode(newer{})
	require.NoError(t, err)
	next, err := encode(older{Email: "ann@example.com", Home: home{City: "Oslo"}})
	require.NoError(t, err)
	row, err := keepUnknown[older](stored, next)
	require.NoError(t, err)
	require.Equal(t, `{"Email":"ann@example.com","Home":{"City":"Oslo"},"email":null,"home":null}`, row)
	for _, version := range []reflect.Type{reflect.TypeFor[older](), reflect.TypeFor[newer]()} {
		decoded := reflect.New(version)
		require.NoError(t, json.Unmarshal([]byte(row), decoded.Interface()))
		probes, _ := probesOf(t, version)
		require.Len(t, probes, 3)
		for _, p := range probes {
			p.read(t, row, decoded.Elem())
		}
	}
}

// allKinds has a field of each kind, as a value and behind pointers. A golden file depends on it.
type allKinds struct {
	S  string
	N  int64
	U  *uint64
	F  float64
	G  float32
	B  bool
	In struct {
		T time.Time
		K *string
		P *struct{ N int8 }
	}
}

var oddRows = []string{
	`{"s":"a\u0000\ud83d\ude00\ud83dx\ude00\ud83d\ud83d\/\n","n":-12,"in":{"x":[{"t":1},"}"],"t":"2027-01-02T03:04:05.06-07:30"}}`,
	`{"u":18446744073709551615,"n":-9223372036854775808,"f":-1.5E-7,"g":0.10000000001,"b":true}`,
	`{"f":` + strings.Repeat("9", 300) + `,"g":1e-60,"n":-0}`,
	` { "S" : "x" , "in" : null , "N" : 7 } `,
	`{"\u0073":"<","in":{"\u212a":"kelvin"}}`,
	"{\"\u017f\":\"\xff\xc3 \xed\xa0\x80\"}",
	`{"s":"x","S":null,"u":1,"U":null,"in":{"p":{"n":1},"k":"x"},"IN":null,"In":{"p":null}}`,
	`{"in":{"p":{"n":1}},"In":{"p":{}},"b":true,"b":false}`,
	`{"in":{"t":"2028-02-29T3:04:05,1234567891+24:60"}}`,
	`{"in":{"t":"0000-01-01T00:00:00+23:59"}}`,
	`{"in":{"t":"2027-01-02T03:04:05+00:"}}`,
	`{}`, `null`, `{"s":1}`, `{"s":"`, `{"s":"\u12"}`, `{"s":}`, `[{"s":"x"}]`, "",
}

// For any text that encoding/json decodes, an index has the row where a lookup of the decoded field searches.
func FuzzIndexAgreesWithJSON(f *testing.F) {
	for _, row := range oddRows {
		f.Add(row)
	}
	probes, refusals := probesOf(f, reflect.TypeFor[allKinds]())
	require.Empty(f, refusals)
	f.Fuzz(func(t *testing.T, row string) {
		var doc document
		doc.parse(row)
		var decoded allKinds
		err := json.Unmarshal([]byte(row), &decoded)
		for _, p := range probes {
			text := doc.find(p.field)
			require.NotEmpty(t, p.field.appendOrdered(nil, text))
			isLongFloat := len(text) > maxFloatText && reflect.Zero(p.t).CanFloat()
			if err == nil && !isLongFloat {
				p.read(t, row, reflect.ValueOf(&decoded).Elem())
			}
		}
	})
}

func TestTextOfAnotherKindSortsLast(t *testing.T) {
	for k, texts := range map[kind][]string{
		stringKind:  {"1", "{}", `"`, `"\x"`, `"\u12"`, `"\"`},
		integerKind: {`"1"`, "1.0", "1e3", "+1", "-", "1_0", "18446744073709551616"},
		floatKind:   {`"1"`, "1e400", "0x1p2", "Inf", "NaN", "1_0", "-", "0." + strings.Repeat("1", maxFloatText)},
		float32Kind: {"1e39", "true"},
		boolKind:    {"1", `"true"`, "True"},
		timeKind: {
			"1", `""`, `"2027-01-02"`, `"2027-00-02T03:04:05Z"`, `"2027-13-02T03:04:05Z"`, `"2027-01-00T03:04:05Z"`, `"2027-02-29T03:04:05Z"`,
			`"2027-01-02T24:04:05Z"`, `"2027-01-02T03:60:05Z"`, `"2027-01-02T03:04:60Z"`, `"2027-01-02T03:04:05.Z"`, `"2027-01-02T03:04:05"`,
			`"2027-01-02T03:04:05+25:00"`, `"2027-01-02T03:04:05+00:61"`, `"2027-01-02T03:04:05Zx"`,
		},
	} {
		f := field{kind: k}
		for _, text := range texts {
			require.Equal(t, []byte{9, tagWrongType}, f.appendOrdered([]byte{9}, text), "the kind %d with %s", k, text)
		}
	}
}

// Each row takes some milliseconds. A reader that went back over it for each of its parts would need minutes.
func TestReaderIsLinear(t *testing.T) {
	repeat := func(part string) string { return strings.Repeat(part, (1<<20)/len(part)) }
	for name, row := range map[string]string{
		"open objects":       repeat(`{"a":`),
		"nested objects":     repeat(`{"a":`) + "1" + strings.Repeat("}", (1<<20)/5),
		"one name often":     "{" + repeat(`"a":{"A":{"a":1}},`) + `"a":null}`,
		"one long name":      `{"` + repeat(`\u0061`) + `":1}`,
		"white space":        `{"a"` + repeat(" ") + ":" + repeat(" ") + "1}",
		"half pairs":         `{"a":"` + repeat(`\ud83d`) + `"}`,
		"invalid UTF-8":      `{"a":"` + repeat("\xff") + `"}`,
		"an open string":     `{"a":"` + repeat(`\"`),
		"a long number":      `{"a":` + repeat("0") + "1}",
		"a long fraction":    `{"a":"2027-01-02T03:04:05.` + repeat("1") + `Z"}`,
		"nothing but commas": "{" + repeat(","),
	} {
		t.Run(name, func(t *testing.T) {
			start := time.Now()
			var doc document
			doc.parse(row)
			doc.find(field{path: slices.Repeat([]string{"a"}, maxDepth)})
			text := doc.find(field{path: []string{"a"}})
			for k := range float32Kind + 1 {
				f := field{kind: k}
				require.Less(t, len(f.appendOrdered(nil, text)), 2*maxOrdered+40)
			}
			require.Less(t, time.Since(start), 20*time.Second)
		})
	}
}

// A later release, with any version of Go and in any time zone, must make the same bytes of these definitions and rows.
func TestFieldsOfRelease20(t *testing.T) {
	data, err := os.ReadFile("testdata/release20/fields.txt")
	require.NoError(t, err)
	var got strings.Builder
	probes, _ := probesOf(t, reflect.TypeFor[allKinds]())
	for _, p := range probes {
		fmt.Fprintf(&got, "field %v %x\n", p.field.path, codec.Append(nil, p.field.code))
	}
	for line := range strings.Lines(string(data)) {
		quoted, isRow := strings.CutPrefix(strings.TrimSpace(line), "row ")
		if !isRow {
			continue
		}
		row, err := strconv.Unquote(quoted)
		require.NoError(t, err)
		var doc document
		doc.parse(row)
		fmt.Fprintf(&got, "row %s\nentry", quoted)
		for _, p := range probes {
			fmt.Fprintf(&got, " %x", p.field.appendOrdered(nil, doc.find(p.field)))
		}
		got.WriteString("\n")
	}
	require.Equal(t, string(data), got.String())
}
