package main

import (
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Nodes delete expired items at different times, because their batches differ.
func TestSnapshotHasNoExpiredItem(t *testing.T) {
	swept, unswept := &stateMachine{logTime: 9}, &stateMachine{logTime: 9}
	for _, m := range []*stateMachine{swept, unswept} {
		m.setItem([]byte("expired"), &item{Expires: 9})
		m.setItem([]byte("expires later"), &item{Expires: 10})
		m.setItem([]byte("stays"), &item{})
	}
	swept.deleteExpired()
	require.Equal(t, snapshot(t, swept), snapshot(t, unswept))
	require.Equal(t, 2, restored(t, snapshot(t, unswept)).items.Len())
}

func TestRestoreUndoesSnapshot(t *testing.T) {
	for name, row := range map[string]struct{ key, value string }{
		"empty":         {"k", ""},
		"free text":     {" a \"key\"\r\n", "{\n  \"größe\": 1\n}\n"},
		"invalid UTF-8": {"\xff\x00", "\xfe\xc3\x00"},
		"largest":       {strings.Repeat("k", maxKey), strings.Repeat("v", maxValue)},
	} {
		t.Run(name, func(t *testing.T) {
			m := &stateMachine{}
			apply(t, m, 1, setKey(row.key, row.value))
			got := contents(restored(t, snapshot(t, m)))
			require.Contains(t, got, row.key)
			require.Equal(t, row.value, string(got[row.key].Value))
			require.Equal(t, contents(m), got)
		})
	}
}

func BenchmarkSnapshot(b *testing.B) {
	for name, expires := range map[string]int64{"without expiry": 0, "with expiry": 10} {
		b.Run(name, func(b *testing.B) {
			m := &stateMachine{logTime: 9}
			for i := range 200_000 {
				m.setItem(fmt.Append(nil, "key", i), &item{Value: make([]byte, 64), Expires: expires, Index: uint64(i)})
			}
			for b.Loop() {
				write, err := m.Snapshot()
				require.NoError(b, err)
				require.NoError(b, write(io.Discard))
			}
		})
	}
}
