//go:build unix

package main

import (
	"bytes"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDirectWriterReturnsWhatTheSocketDoesNotTake(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	near, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer near.Close()
	far, err := l.Accept()
	require.NoError(t, err)
	defer far.Close()
	w := replyWriter{conn: far, direct: newDirectWriter(far)}

	reply, random := make([]byte, 100_000), rand.NewChaCha8([32]byte{})
	_, err = w.send(reply, -shortWrite) // its deadline must not stop the direct writes
	require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	var written, rest []byte
	for len(rest) < len(reply) { // until the socket is full
		_, _ = random.Read(reply)
		rest = w.direct.write(reply)
		written = append(written, reply[:len(reply)-len(rest)]...)
	}
	require.NotEmpty(t, written)

	require.NoError(t, far.Close())
	require.Len(t, w.direct.write(reply), len(reply))
	received, err := io.ReadAll(near)
	require.NoError(t, err)
	require.True(t, bytes.Equal(written, received))
}
