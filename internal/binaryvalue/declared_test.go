package binaryvalue

import (
	"net/url"
	"reflect"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A tiny has methods that the compiler inlines into those that a struct inherits from it.
type tiny struct{ n int }

func (tiny) AppendBinary(b []byte) ([]byte, error) { return b, nil }
func (*tiny) UnmarshalBinary([]byte) error         { return nil }

// A forwarding declares methods that only call those of its embedded field.
type forwarding struct{ tiny }

func (f forwarding) AppendBinary(b []byte) ([]byte, error) { return f.tiny.AppendBinary(b) }
func (f *forwarding) UnmarshalBinary(data []byte) error    { return f.tiny.UnmarshalBinary(data) }

type withPointerReceivers struct{ *url.URL }

func (*withPointerReceivers) AppendBinary(b []byte) ([]byte, error) { return b, nil }
func (*withPointerReceivers) UnmarshalBinary([]byte) error          { return nil }

type generic[T any] struct {
	time.Time
	Value T
}

func (generic[T]) AppendBinary(b []byte) ([]byte, error) { return b, nil }
func (*generic[T]) UnmarshalBinary([]byte) error         { return nil }

type genericWrapper[T any] struct {
	tiny
	Value T
}

type afterAField struct {
	N int
	tiny
}

// This test depends on the compiler. The steps oldest-go and newest-go of .ci/run try other versions.
func TestDeclaredMethodsAreToldFromInheritedOnes(t *testing.T) {
	type methods interface {
		AppendBinary(b []byte) ([]byte, error)
		UnmarshalBinary(data []byte) error
	}
	require.True(t, seesInheritance(isDeclared))
	for _, row := range []struct {
		value    methods
		declares bool
	}{
		{new(time.Time), true},
		{&tiny{n: 1}, true},
		{new(forwarding), true},
		{new(withPointerReceivers), true},
		{new(generic[int]), true},
		{new(generic[*url.URL]), true},
		{new(struct{ time.Time }), false},
		{new(struct{ url.URL }), false},
		{new(struct{ *url.URL }), false},
		{new(struct{ methods }), false},
		{new(struct{ tiny }), false},
		{new(struct{ *tiny }), false},
		{new(struct{ forwarding }), false},
		{new(struct{ generic[string] }), false},
		{new(genericWrapper[int]), false},
		{new(afterAField), false},
	} {
		structType := reflect.TypeOf(row.value).Elem()
		t.Run(structType.String(), func(t *testing.T) {
			require.Equal(t, row.declares, isDeclared(structType, appendBinary))
			require.Equal(t, row.declares, isDeclared(structType, unmarshalBinary))
		})
	}
}

func TestCompilerWithoutTheMarkerRefusesMore(t *testing.T) {
	for name, isDeclared := range map[string]func(reflect.Type, method) bool{
		"no marker": func(reflect.Type, method) bool { return true },
		"no marker for pointer receivers": func(t reflect.Type, m method) bool {
			_, hasValueReceiver := m(t)
			return !hasValueReceiver || isDeclared(t, m)
		},
	} {
		t.Run(name, func(t *testing.T) {
			require.ErrorIs(t, findSource(reflect.TypeFor[afterAField](), isDeclared).err, ErrInherited)
			require.ErrorIs(t, findSource(reflect.TypeFor[forwarding](), isDeclared).err, ErrInherited)
			require.Zero(t, findSource(reflect.TypeFor[time.Time](), isDeclared), "a type that embeds nothing")
		})
	}
}
