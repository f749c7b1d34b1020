package table

import (
	"encoding/json"
	"fmt"
	"math"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// fieldAt declares one field.
func fieldAt[V, K any](selector func(*V) *K) (field, error) {
	places, err := selectedPlaces(func(v *V) []any { return []any{selector(v)} })
	if err != nil {
		return field{}, err
	}
	return places[0].field()
}

func wholeValue[V any]() (field, error) { return fieldAt(func(v *V) *V { return v }) }

func refusalOf(_ field, err error) error { return err }

type (
	panicsForZero int
	onlyReadsText int
	onlyAppends   string
	checkedString string
	encodesTo     struct{ Name string }
	// ownAddress inherits an AppendText that differs from its MarshalText.
	ownAddress struct{ netip.Addr }
)

func (p panicsForZero) MarshalText() ([]byte, error)     { return []byte(gradeNames[p-1]), nil }
func (*panicsForZero) UnmarshalText([]byte) error        { return nil }
func (*onlyReadsText) UnmarshalText([]byte) error        { return nil }
func (onlyAppends) AppendText(b []byte) ([]byte, error)  { return b, nil }
func (*checkedString) UnmarshalText([]byte) error        { return nil }
func (encodesTo) MarshalJSONTo(*struct{}) error          { return nil }
func (a ownAddress) MarshalText() (text []byte, _ error) { return a.AppendText([]byte("ip:")) }

// The hash of a definition identifies its index. So neither the version of Go nor the time zone may change these fields.
func TestDefinitionOfEachType(t *testing.T) {
	for name, c := range map[string]struct {
		declare func() (field, error)
		want    field
	}{
		"string":               {wholeValue[label], field{kind: stringKind, zero: `""`}},
		"int8":                 {wholeValue[int8], field{kind: integerKind, zero: "0"}},
		"uint64":               {wholeValue[uint64], field{kind: integerKind, zero: "0"}},
		"Duration":             {wholeValue[time.Duration], field{kind: integerKind, zero: "0"}},
		"float64":              {wholeValue[float64], field{kind: floatKind, zero: "0"}},
		"float32":              {wholeValue[float32], field{kind: float32Kind, zero: "0"}},
		"bool":                 {wholeValue[bool], field{kind: boolKind, zero: "false"}},
		"Time":                 {wholeValue[time.Time], field{kind: timeKind, zero: `"0001-01-01T00:00:00Z"`}},
		"pointer":              {wholeValue[*time.Time], field{kind: timeKind, zero: "null"}},
		"Addr":                 {wholeValue[netip.Addr], field{kind: stringKind, zero: `""`}},
		"a text with escapes":  {wholeValue[bracketed], field{kind: stringKind, zero: "\"<\\\"\\\\\b\u2028\""}},
		"an error for zero":    {wholeValue[grade], field{kind: stringKind}},
		"a panic for zero":     {wholeValue[panicsForZero], field{kind: stringKind}},
		"a string with checks": {wholeValue[checkedString], field{kind: stringKind, zero: `""`}},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := c.declare()
			require.NoError(t, err)
			require.Equal(t, c.want, got)
		})
	}
}

func TestUncertainFieldIsRefusedWithItsCure(t *testing.T) {
	type hidden struct{ Twin string }
	type value struct {
		*hidden
		Other   string `json:"twin"`
		Größe   int
		Quoted  int `json:",string"`
		Pointer *time.Time
		List    []string
		Any     any
		Own     encodesTo
		Wrapped struct{ time.Time }
	}
	for name, c := range map[string]struct {
		err  error
		cure string
	}{
		"a twin behind an unexported pointer": {refusalOf(fieldAt(func(v *value) *string { return &v.Other })), "another name in its tag"},
		"a field behind that pointer":         {refusalOf(fieldAt(func(v *value) *string { return &v.Twin })), "field that JSON stores"},
		"a name that is not ASCII":            {refusalOf(fieldAt(func(v *value) *int { return &v.Größe })), "is ASCII"},
		"an option":                           {refusalOf(fieldAt(func(v *value) *int { return &v.Quoted })), "no option but"},
		"a pointer instead of its address":    {refusalOf(fieldAt(func(v *value) *time.Time { return v.Pointer })), "also if that field is a pointer"},
		"an element":                          {refusalOf(fieldAt(func(v *value) *string { return &v.List[0] })), "store it in a field"},
		"an interface":                        {refusalOf(fieldAt(func(v *value) *any { return &v.Any })), "use a string"},
		"within a method of Go 1.27":          {refusalOf(fieldAt(func(v *value) *string { return &v.Own.Name })), "remove those methods"},
		"an embedded time":                    {refusalOf(fieldAt(func(v *value) *struct{ time.Time } { return &v.Wrapped })), "or a time.Time"},
		"a method of Go 1.27":                 {refusalOf(wholeValue[encodesTo]()), "give it MarshalText"},
		"a json.Number":                       {refusalOf(wholeValue[json.Number]()), "use an integer"},
		"a pointer to a pointer":              {refusalOf(wholeValue[**int]()), "use a string"},
		"only UnmarshalText":                  {refusalOf(wholeValue[onlyReadsText]()), "both MarshalText and UnmarshalText"},
		"only AppendText":                     {refusalOf(wholeValue[onlyAppends]()), "both MarshalText and UnmarshalText"},
		"two texts":                           {refusalOf(wholeValue[ownAddress]()), "with the same result"},
	} {
		t.Run(name, func(t *testing.T) { require.ErrorContains(t, c.err, c.cure) })
	}
}

// The tags are in strings, because go vet would refuse some of them.
func TestNeighbourThatMayTakeTheNameIsRefused(t *testing.T) {
	for _, c := range []struct {
		name, tag string
		embedded  bool
		refusal   string
	}{
		{name: "Other", tag: "größe"},
		{name: "Other", tag: "e_mail,string"},
		{name: "Email", tag: "-"},
		{name: "Other", tag: "EMAIL", refusal: "two fields"},
		{name: "Email", tag: "€", refusal: "two fields"},
		{name: "Other", tag: "email'x", refusal: "give it a plain name"},
		{name: "Other", tag: ",embed", refusal: "without a tag"},
		{name: "Other", tag: "€", embedded: true, refusal: "without a tag"},
		{name: "Other", tag: ",inline", embedded: true},
	} {
		t.Run(c.name+" "+c.tag, func(t *testing.T) {
			v := reflect.New(reflect.StructOf([]reflect.StructField{
				{Name: "Address", Type: reflect.TypeFor[string](), Tag: `json:"email"`},
				{Name: c.name, Type: reflect.TypeFor[home](), Tag: reflect.StructTag(fmt.Sprintf("json:%q", c.tag)), Anonymous: c.embedded},
			})).Elem()
			_, err := placeAt(placesIn(v), v.Field(0).Addr())
			if c.refusal == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, c.refusal)
			}
		})
	}
}

func TestWhichFieldsARowCanLack(t *testing.T) {
	type value[H any] struct { // go fix would remove omitempty from a field that it knows to be a struct
		*Contact
		Plain   home
		Empty   H    `json:",omitempty"`
		Zero    home `json:",omitzero"`
		Pointer *struct{ Inner home }
	}
	places, err := selectedPlaces(func(v **value[home]) []any {
		return []any{&(*v).Plain.City, &(*v).Empty.City, &(*v).Plain.Zip, &(*v).Zero.City, &(*v).Pointer.Inner.City, &(*v).Email, &(*v).Deleted, v}
	})
	require.NoError(t, err)
	var got []string
	for _, p := range places {
		got = append(got, fmt.Sprintf("%v optional=%t mayLack=%t", p.path, p.optional, p.mayLack))
	}
	require.Equal(t, []string{
		"[Plain City] optional=false mayLack=false",
		"[Empty City] optional=false mayLack=false",
		"[Plain Zip] optional=true mayLack=false",
		"[Zero City] optional=false mayLack=true",
		"[Pointer Inner City] optional=false mayLack=true",
		"[Email] optional=false mayLack=true",
		"[deleted] optional=true mayLack=true",
		"[] optional=true mayLack=false",
	}, got)
}

// A Web has billions of paths.
type Web struct {
	*Web
	A, B, C, D *Web
	Name       string
}

func TestTypesThatPointToEachOther(t *testing.T) {
	got, err := fieldAt(func(w *Web) *string { return &w.D.A.Name })
	require.NoError(t, err)
	require.Equal(t, field{path: []string{"D", "A", "Name"}, kind: stringKind, zero: `""`, pointers: 0b011}, got)
	_, err = fieldAt(func(w *Web) *string { return &w.Web.Name })
	require.ErrorIs(t, err, errNoField)
}

func TestLimitsBeyondAllRows(t *testing.T) {
	floats := field{kind: floatKind, zero: "0"}
	lowest, err := ordered(floats, math.Inf(-1))
	require.NoError(t, err)
	require.Less(t, lowest, string(floats.appendOrdered(nil, "-1.7976931348623157e308")))
	_, err = ordered(floats, math.NaN())
	require.ErrorContains(t, err, "NaN")

	times := field{kind: timeKind}
	latest, err := ordered(times, time.Unix(1<<50, 0))
	require.NoError(t, err)
	require.Greater(t, latest, string(times.appendOrdered(nil, `"9999-12-31T23:59:59-23:59"`)))
}
