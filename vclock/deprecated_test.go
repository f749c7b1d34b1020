package vclock_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/vclock"
)

func TestSiblingsWithTheCallersEncoding(t *testing.T) {
	type pair = [2]byte
	var saved, loaded vclock.Siblings[pair]
	saved.Put("a", vclock.Clock{}, pair{'x', 'y'})
	data, err := saved.Append(nil, func(b []byte, p pair) ([]byte, error) { return append(b, p[:]...), nil })
	require.NoError(t, err)
	require.Equal(t, "\x01\x01\x01a\x01\x01\x00\x01\x02xy", string(data))
	require.NoError(t, loaded.Decode(data, func(b []byte) (pair, error) { return pair(b), nil }))

	broken := errors.New("broken")
	require.Equal(t, broken, loaded.Decode(data, func([]byte) (pair, error) { return pair{}, broken }))
	values, _ := loaded.Get()
	require.Equal(t, []pair{{'x', 'y'}}, values)
}
