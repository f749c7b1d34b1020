package raft

import (
	"bytes"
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
