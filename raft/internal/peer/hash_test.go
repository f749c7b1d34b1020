package peer

import (
	"bytes"
	"encoding/hex"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/codec"
)

var (
	frozenHashRequest = HashRequest{Group: 2, Comparison: 3, Step: 4, Index: 5, End: true}
	frozenHashReply   = HashReply{State: HashDone, Reason: "r", Commit: 6, Version: 7, Size: 8, Hash: bytes.Repeat([]byte{9}, 32)}
)

func TestHashEncodingIsFrozen(t *testing.T) {
	q := Request{Op: OpHash, Group: []byte("g"), Data: codec.Append(nil, frozenHashRequest.fields)}
	require.Equal(t, "020a0167"+"0200000000000000"+"0300000000000000"+"040501", hex.EncodeToString(q.Append(nil)))
	reply := codec.Append(nil, frozenHashReply.fields)
	require.Equal(t, "04"+"0172"+"060708"+"20"+strings.Repeat("09", 32), hex.EncodeToString(reply))

	decoded, err := decodeHashReply(append(reply, "a later field"...))
	require.NoError(t, err)
	require.Equal(t, frozenHashReply, decoded)
	_, err = decodeHashReply([]byte{byte(HashDone), 0, 0, 0, 0, 0})
	require.ErrorIs(t, err, ErrMalformed, "replies without hashes would agree")
}

func FuzzHash(f *testing.F) {
	f.Add(codec.Append(nil, frozenHashRequest.fields))
	f.Add(codec.Append(nil, frozenHashReply.fields))
	f.Fuzz(func(t *testing.T, data []byte) {
		if q, err := decodeHashRequest(data); err == nil {
			again, _ := decodeHashRequest(codec.Append(nil, q.fields))
			require.Equal(t, q, again)
		}
		if reply, err := decodeHashReply(data); err == nil {
			again, _ := decodeHashReply(codec.Append(nil, reply.fields))
			require.Equal(t, reply, again)
		}
	})
}
