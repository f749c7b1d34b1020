package binaryvalue_test

import (
	"fmt"
	"math/rand"
	"os"
	"reflect"
	"testing"
	"testing/quick"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/binaryvalue"
)

type base struct{ ID uint16 }

type order struct {
	base
	Name   string
	Paid   bool
	Place  [2]float32
	Lines  [][]int
	Counts map[string]*int8
	At     time.Time
	Next   *order
}

func sampleOrder() order {
	return order{
		base{300},
		"é\xff", true,
		[2]float32{0, 1.5},
		[][]int{nil, {}, {-1}},
		map[string]*int8{"b": nil, "a": new(int8)},
		time.Unix(1e9, 0).UTC(), &order{Name: "next"},
	}
}

func mustEncode[T any](t testing.TB, v T) []byte {
	t.Helper()
	data, err := binaryvalue.Append(nil, v)
	require.NoError(t, err)
	return data
}

func TestStructOfRelease3(t *testing.T) {
	data := mustEncode(t, sampleOrder())
	want, err := os.ReadFile("testdata/release3/struct.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), fmt.Sprintf("%+q\n", data))
	loaded, err := binaryvalue.Decode[order](data)
	require.NoError(t, err)
	require.Equal(t, sampleOrder(), loaded)
	_, err = binaryvalue.Decode[order]([]byte{2})
	require.ErrorIs(t, err, binaryvalue.ErrNewerFormat)
}

func TestErrorNamesAChangedTypeAsACause(t *testing.T) {
	_, err := binaryvalue.Decode[order](mustEncode(t, "tea"))
	require.ErrorContains(t, err, "another type")
	_, err = binaryvalue.Decode[struct{ N *int }](mustEncode(t, struct{ N int }{5}))
	require.ErrorContains(t, err, "another type")
}

func TestRandomStructsComeBack(t *testing.T) {
	type value struct {
		A map[base][]string
		B *[3]float64
		C []*base
		D []byte
	}
	require.NoError(t, quick.Check(func(v value) bool {
		loaded, err := binaryvalue.Decode[value](mustEncode(t, v))
		return err == nil && reflect.DeepEqual(v, loaded)
	}, &quick.Config{Rand: rand.New(rand.NewSource(1))}))
}

func TestFieldsCanBeAdded(t *testing.T) {
	type before struct{ A, C int }
	type after struct{ C, B, A int }
	require.Equal(t, mustEncode(t, before{A: 1, C: 2}), mustEncode(t, after{A: 1, C: 2}))
	_, err := binaryvalue.Decode[before](mustEncode(t, after{B: 1}))
	require.ErrorIs(t, err, binaryvalue.ErrUnsupported)
	require.ErrorContains(t, err, `has no field "B"`)
}

func TestValuesThatWouldLoseDataAreRefused(t *testing.T) {
	type event struct {
		time.Time
		Name string
	}
	loop := new(order)
	loop.Next = loop
	requireRefused(t, struct{ secret int }{1}, "field secret")
	requireRefused(t, struct{ Cause error }{os.ErrClosed}, "field Cause")
	requireRefused(t, []func(){nil}, "func()")
	requireRefused(t, loop, "contains itself")
	requireRefused(t, event{time.Now(), "start"}, "without the field Name")
	requireRefused(t, map[*int]int{new(int): 1}, "another key")
}

func TestInheritedMethodsThatLoseDataAreRefused(t *testing.T) {
	type stamp struct{ time.Time }
	type event struct {
		stamp
		Name string
	}
	requireRefused(t, event{stamp{time.Now()}, "start"}, "without the field Name")
}

func requireRefused[T any](t *testing.T, v T, reason string) {
	t.Helper()
	_, err := binaryvalue.Append(nil, v)
	require.ErrorIs(t, err, binaryvalue.ErrUnsupported)
	require.ErrorContains(t, err, reason)
}

func FuzzStruct(f *testing.F) {
	type node struct {
		base
		Pair [2]bool
		Next map[string][]*node
	}
	f.Add(mustEncode(f, node{base{1}, [2]bool{true}, map[string][]*node{"a": {nil, {}}}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		if first, err := binaryvalue.Decode[node](data); err == nil {
			second, err := binaryvalue.Decode[node](mustEncode(t, first))
			require.NoError(t, err)
			require.Equal(t, first, second)
		}
	})
}
