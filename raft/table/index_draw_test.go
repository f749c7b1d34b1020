package table

// This file draws struct types, as several versions of one program could have them, and values of those types.

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"time"
)

type label string

// A grade is an enum with no text for zero, whose texts are not in the order of its values.
type grade int

var gradeNames = []string{"low", "middle", "high"}

func (g grade) MarshalText() ([]byte, error) {
	if g == 0 {
		return nil, errors.New("no grade")
	}
	return []byte(gradeNames[g-1]), nil
}

func (g *grade) UnmarshalText(text []byte) error {
	*g = grade(slices.Index(gradeNames, string(text)) + 1)
	if *g == 0 {
		return errors.New("no grade")
	}
	return nil
}

// A bracketed has pointer receivers, and even its zero has a text that needs escapes.
type bracketed struct{ Text string }

const bracket = "<\"\\\b\u2028"

func (b *bracketed) MarshalText() ([]byte, error) { return []byte(bracket + b.Text), nil }

func (b *bracketed) UnmarshalText(text []byte) error {
	b.Text = strings.TrimPrefix(string(text), bracket)
	return nil
}

// The types of one family can read some of each other's values.
var typeFamilies = [][]reflect.Type{
	{reflect.TypeFor[string](), reflect.TypeFor[label]()},
	{
		reflect.TypeFor[int](), reflect.TypeFor[int8](), reflect.TypeFor[int16](), reflect.TypeFor[int32](), reflect.TypeFor[int64](),
		reflect.TypeFor[uint](), reflect.TypeFor[uint8](), reflect.TypeFor[uint16](), reflect.TypeFor[uint32](), reflect.TypeFor[uint64](),
		reflect.TypeFor[uintptr](), reflect.TypeFor[time.Duration](),
	},
	{reflect.TypeFor[float32](), reflect.TypeFor[float64](), reflect.TypeFor[int64](), reflect.TypeFor[uint64]()},
	{reflect.TypeFor[float32](), reflect.TypeFor[float64]()},
	{reflect.TypeFor[bool]()},
	{reflect.TypeFor[time.Time]()},
	{reflect.TypeFor[netip.Addr](), reflect.TypeFor[net.IP]()},
	{reflect.TypeFor[grade]()},
	{reflect.TypeFor[bracketed]()},
}

func isIndexable(t reflect.Type) bool {
	return slices.ContainsFunc(typeFamilies, func(family []reflect.Type) bool { return slices.Contains(family, t) })
}

// A sketch is what the versions of a field have in common.
type sketch struct {
	name   string
	family []reflect.Type // nil for a struct
	inner  []sketch
}

type drawer struct {
	*rand.Rand
	hasTwins bool // some struct has two names that differ only in case
}

func oneOf[T any](d *drawer, choices ...T) T { return choices[d.IntN(len(choices))] }

func (d *drawer) sketches(depth int) (all []sketch) {
	names := []string{"a", "ab", "a_b", "a-b", "ks", "id", "x y", "<a>", "a:{b}", "null"}
	for _, i := range d.Perm(len(names))[:1+d.IntN(4)] {
		s := sketch{name: names[i]}
		if depth < 3 && d.IntN(3) == 0 {
			s.inner = d.sketches(depth + 1)
		} else {
			s.family = oneOf(d, typeFamilies...)
		}
		all = append(all, s)
	}
	if d.IntN(20) == 0 {
		all = append(all, all[0])
		d.hasTwins = true
	}
	return all
}

// version draws a struct for some sketches. It may lack some of them, or have them in an embedded struct.
func (d *drawer) version(sketches []sketch) reflect.Type {
	var fields []reflect.StructField
	if len(sketches) > 1 && d.IntN(3) == 0 {
		n := 1 + d.IntN(len(sketches)-1)
		fields = append(fields, reflect.StructField{Name: "Embedded", Anonymous: true, Type: d.maybePointer(d.version(sketches[:n]))})
		sketches = sketches[n:]
	}
	for i, s := range sketches {
		f := d.structField(s, i)
		isTaken := slices.ContainsFunc(fields, func(other reflect.StructField) bool { return other.Name == f.Name })
		if !isTaken && d.IntN(8) != 0 {
			fields = append(fields, f)
		}
	}
	if d.IntN(3) == 0 { // for the reader to skip
		name := fmt.Sprint("Other", d.Uint32())
		fields = append(fields, reflect.StructField{Name: name, Type: reflect.TypeFor[[]map[string]string]()})
	}
	d.Shuffle(len(fields), reflect.Swapper(fields))
	return reflect.StructOf(fields)
}

func (d *drawer) structField(s sketch, number int) reflect.StructField {
	f := reflect.StructField{Name: fmt.Sprint("F", number)}
	if s.family == nil {
		f.Type = d.maybePointer(d.version(s.inner))
	} else {
		f.Type = d.maybePointer(oneOf(d, s.family...))
	}
	name := oneOf(d, s.name, strings.ToUpper(s.name), strings.ToUpper(s.name[:1])+s.name[1:])
	isExported := 'A' <= name[0] && name[0] <= 'Z' && !strings.ContainsAny(name, "- :")
	if isExported && d.IntN(2) == 0 {
		f.Name = name
		name = ""
	}
	f.Tag = reflect.StructTag(fmt.Sprintf("json:%q", name+oneOf(d, "", "", ",omitzero", ",omitempty", ",omitempty,omitzero")))
	return f
}

func (d *drawer) maybePointer(t reflect.Type) reflect.Type {
	return oneOf(d, t, t, reflect.PointerTo(t))
}

// fill gives v a value. It often leaves a part zero.
func (d *drawer) fill(v reflect.Value) {
	isEmbeddedStruct := !v.CanSet() && v.Kind() == reflect.Struct
	if (!v.CanSet() && !isEmbeddedStruct) || d.IntN(6) == 0 {
		return
	}
	switch t := v.Type(); {
	case t == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(d.time()))
	case t == reflect.TypeFor[netip.Addr]():
		v.Set(reflect.ValueOf(netip.MustParseAddr(d.address())))
	case t == reflect.TypeFor[net.IP]():
		v.SetBytes(net.ParseIP(d.address()))
	case t == reflect.TypeFor[grade]():
		v.SetInt(1 + d.Int64N(3))
	case t == reflect.TypeFor[[]map[string]string]():
		v.Set(reflect.ValueOf([]map[string]string{{"a": d.text(), d.text(): "]}"}, nil}))
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(t.Elem()))
		d.fill(v.Elem())
	case v.Kind() == reflect.Struct:
		for i := range v.NumField() {
			d.fill(v.Field(i))
		}
	case v.Kind() == reflect.String:
		v.SetString(d.text())
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(d.integer(t.Bits())))
	case v.CanUint():
		v.SetUint(d.integer(t.Bits()))
	case v.CanFloat():
		v.SetFloat(d.float())
	}
}

// integer prefers the ends of a type with some bits, and numbers that all types have.
func (d *drawer) integer(bits int) uint64 {
	top := uint64(1) << (bits - 1)
	return oneOf(d, d.Uint64N(3), d.Uint64N(128), d.Uint64N(128), -d.Uint64N(3), top, top-1, 1<<53+d.Uint64N(3), d.Uint64()>>d.IntN(64))
}

func (d *drawer) float() float64 {
	size := oneOf(d, 0, 1, 0.1, 0.1+1e-12, 1e-7, 1e21, 1<<24+1, float64(d.IntN(100)), d.Float64(), math.Float64frombits(d.Uint64()),
		float64(math.Float32frombits(d.Uint32())), math.SmallestNonzeroFloat32, math.SmallestNonzeroFloat64, math.MaxFloat32, math.MaxFloat64)
	return oneOf(d, size, -size)
}

func (d *drawer) text() string {
	text := ""
	if d.IntN(6) == 0 {
		text = strings.Repeat(oneOf(d, "x", "\x00"), maxOrdered-d.IntN(3))
	}
	for range d.IntN(4) {
		text += oneOf(d, "a", "a", "A", "\x00", "\x01", "\x03", "\b", "\f", "\n", " ", `"`, `\`, "/", "<", "}", ",", ":", "null", `\u0041`,
			"\x7f", "é", "\u2028", "\ufffd", "\uffff", "\U0001F600", string(d.Int32N(0x11000)))
	}
	return text
}

func (d *drawer) address() string {
	return oneOf(d, "192.0.2.9", "192.0.2.128", "192.0.2.12", "2001:db8::1")
}

// time also draws times whose year in UTC is -1 or 10000.
func (d *drawer) time() time.Time {
	zone := time.FixedZone("", 60*oneOf(d, 0, 60, -450, d.IntN(2*1439+1)-1439))
	nanos := oneOf(d, 0, 0, 1, 100_000_000, 110_000_000, 999_999_999, d.IntN(1e9))
	return oneOf(d,
		time.Unix(d.Int64N(3)-1, int64(nanos)).In(zone),
		time.Time{}.In(zone),
		time.Date(0, 1, 1, 0, 0, 0, nanos, zone),
		time.Date(9999, 12, 31, 23, 59, 59, nanos, zone),
		time.Date(2028, 2, 29, d.IntN(24), 0, 0, nanos, zone),
		time.Date(d.IntN(9999), 1, 1+d.IntN(366), 0, 0, d.IntN(86400), nanos, zone),
	)
}
