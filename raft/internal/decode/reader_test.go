package decode

import (
	"encoding/binary"
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestReader(t *testing.T) {
	input := []byte{7}
	input = binary.AppendUvarint(input, math.MaxUint64)
	input = binary.LittleEndian.AppendUint64(input, 1<<63)
	input = append(input, 3, 'a', 'b', 'c', 0)
	r := Reader{Rest: input}
	require.EqualValues(t, 7, r.Byte())
	require.Equal(t, uint64(math.MaxUint64), r.Uvarint())
	require.Equal(t, uint64(1<<63), r.Uint64())
	require.Equal(t, "abc", string(r.Bytes(3)))
	require.Nil(t, r.Bytes(3), "no bytes are nil")
	require.NoError(t, r.Err)
	require.Empty(t, r.Rest)
}

// After an error, all methods return zero values.
func TestReaderErrors(t *testing.T) {
	for name, fail := range map[string]func(r *Reader){
		"too short for a byte":    func(r *Reader) { r.Take(2); r.Byte() },
		"too short for a number":  func(r *Reader) { r.Uint64() },
		"too short for the bytes": func(r *Reader) { r.Take(3) },
		"above the limit":         func(r *Reader) { r.Bytes(0) },
		"an incomplete uvarint":   func(r *Reader) { r.Byte(); r.Uvarint() },
	} {
		r := Reader{Rest: []byte{1, 0x80}}
		fail(&r)
		require.ErrorIs(t, r.Err, ErrMalformed, name)
		require.Zero(t, r.Byte(), name)
		require.Zero(t, r.Uvarint(), name)
		require.Zero(t, r.Uint64(), name)
		require.Nil(t, r.Take(1), name)
	}
}
