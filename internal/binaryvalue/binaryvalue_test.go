package binaryvalue_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/binaryvalue"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type name string

func TestRoundTrip(t *testing.T) {
	roundTrip(t, "text", "text")
	roundTrip(t, name("text"), "text")
	roundTrip(t, []byte("text"), "text")
	roundTrip(t, -1, "\x01")
	roundTrip(t, int8(-1), "\x01")
	roundTrip(t, uint64(math.MaxUint8), "\xff\x01")
	roundTrip(t, uint16(300), "\xac\x02")
	roundTrip(t, true, "\x01")
	roundTrip(t, false, "\x00")
	roundTrip(t, 1.0, "\x3f\xf0\x00\x00\x00\x00\x00\x00")
	roundTrip(t, struct{}{}, "")
	roundTrip(t, time.Unix(0, 0).UTC(), "\x01\x00\x00\x00\x0e\x77\x91\xf7\x00\x00\x00\x00\x00\xff\xff")
}

func roundTrip[T any](t *testing.T, v T, want string) {
	t.Helper()
	encoded, err := binaryvalue.Append([]byte("before"), v)
	require.NoError(t, err)
	require.Equal(t, "before"+want, string(encoded))
	decoded, err := binaryvalue.Decode[T]([]byte(want))
	require.NoError(t, err)
	require.Equal(t, v, decoded)
}

func TestDecodeErrors(t *testing.T) {
	requireError[int](t, "")
	requireError[int](t, "\x81\x00")  // not in its shortest form
	requireError[int8](t, "\x80\x04") // out of range
	requireError[uint](t, "\x01\x01") // a trailing byte
	requireError[bool](t, "\x02")
	requireError[float64](t, "\x00")
	requireError[struct{}](t, "\x00")
	requireError[time.Time](t, "\x00")

	_, err := binaryvalue.Append(nil, make(chan int))
	require.ErrorIs(t, err, binaryvalue.ErrUnsupported)
	_, err = binaryvalue.Decode[chan int](nil)
	require.ErrorIs(t, err, binaryvalue.ErrUnsupported)
}

func requireError[T any](t *testing.T, data string) {
	t.Helper()
	_, err := binaryvalue.Decode[T]([]byte(data))
	require.Error(t, err)
	require.NotErrorIs(t, err, binaryvalue.ErrUnsupported)
}
