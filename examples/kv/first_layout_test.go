package main

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// Release 1 has written both files. Each line has an entry, and what its key "k" was after it.
func TestLogAndSnapshotOfRelease1GiveTheSameState(t *testing.T) {
	m, index := &stateMachine{}, uint64(1)
	for line := range strings.Lines(string(readGolden(t, "release1/entries.txt"))) {
		encoded, want, _ := strings.Cut(strings.TrimSpace(line), " ")
		data, err := hex.DecodeString(encoded)
		require.NoError(t, err)
		require.Error(t, new(logEntry).decode(data[:len(data)-1]))
		index++
		require.NoError(t, m.Apply([]raft.Command{{Index: index, Data: data}}))
		got := "absent"
		if it := m.item([]byte("k")); it != nil {
			got = fmt.Sprintf("%q,%d", it.Value, it.Expires)
		}
		require.Equal(t, want, got, line)
	}
	require.Len(t, contents(m), 3)

	data, restored := readGolden(t, "release1/snapshot.bin"), &stateMachine{}
	for n := range data {
		require.Error(t, restored.Restore(bytes.NewReader(data[:n])))
	}
	require.NoError(t, restored.Restore(bytes.NewReader(data)))
	require.Equal(t, snapshot(t, m), snapshot(t, restored), "with the indexes for WATCH")
}

func TestAppendOfRelease1KeepsItsLimit(t *testing.T) {
	u := update{Operation: opAppend, Value: []byte("x"), firstLayout: true}
	longest, r := u.apply(&item{Value: make([]byte, 60<<10-18)})
	require.True(t, r.Done)
	_, r = u.apply(longest)
	require.False(t, r.Done)
}

func FuzzRelease1Snapshot(f *testing.F) {
	f.Add(readGolden(f, "release1/snapshot.bin"))
	f.Fuzz(func(t *testing.T, data []byte) {
		var m, again stateMachine
		if m.Restore(bytes.NewReader(data)) == nil {
			require.NoError(t, again.Restore(bytes.NewReader(snapshot(t, &m))))
			require.Equal(t, contents(&m), contents(&again))
		}
	})
}
