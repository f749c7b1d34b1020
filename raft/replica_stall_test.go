package raft

import (
	"bufio"
	"bytes"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// A meterWatcher records what a meter shows at each write.
type meterWatcher struct {
	bytes.Buffer
	meter progressMeter
	shown []int64
}

func (w *meterWatcher) Write(b []byte) (int, error) {
	w.shown = append(w.shown, w.meter.written.Load())
	return w.Buffer.Write(b)
}

func TestOneLargeWriteShowsProgress(t *testing.T) {
	var w meterWatcher
	data := bytes.Repeat([]byte("abc"), slowDiskRate/2)
	n, err := meteredWriter{&w, &w.meter}.Write(data)
	require.NoError(t, err)
	require.Equal(t, len(data), n)
	require.True(t, bytes.Equal(data, w.Bytes()))
	require.Equal(t, []int64{0, slowDiskRate}, w.shown)
}

func TestSnapshotWriterCountsEachKindOfWrite(t *testing.T) {
	var out bytes.Buffer
	var meter progressMeter
	buffered := bufio.NewWriter(&out)
	var w io.Writer = meteredWriter{buffered, &meter}
	require.Implements(t, (*io.ByteWriter)(nil), w)
	require.Implements(t, (*io.ReaderFrom)(nil), w)

	require.NoError(t, w.(io.ByteWriter).WriteByte('a'))
	_, err := io.WriteString(w, "bc")
	require.NoError(t, err)
	copied, err := w.(io.ReaderFrom).ReadFrom(strings.NewReader("def"))
	require.NoError(t, err)
	require.EqualValues(t, 3, copied)
	require.NoError(t, buffered.Flush())
	require.Equal(t, "abcdef", out.String())
	require.EqualValues(t, 6, meter.written.Load())
}

func TestSnapshotWriterDoesNotAllocate(t *testing.T) {
	var w io.Writer = meteredWriter{bufio.NewWriter(io.Discard), &progressMeter{}}
	require.Zero(t, testing.AllocsPerRun(100, func() {
		_, _ = io.WriteString(w, "key")
		_ = w.(io.ByteWriter).WriteByte('=')
	}))
}
