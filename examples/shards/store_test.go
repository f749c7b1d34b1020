package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestStoreRefusesWhatItDoesNotKnow(t *testing.T) {
	require.NoError(t, checkCommand(put{Key: "k", Value: "v"}.encode()))
	for _, command := range []string{`{"key": "k", "value": "v", "ttl": 5}`, `{"key": "k"} {}`} {
		require.Error(t, checkCommand([]byte(command)))
		require.Error(t, newStore().Apply([]raft.Command{{Data: []byte(command)}}))
	}
}

func FuzzRestoreUndoesSnapshot(f *testing.F) {
	for _, text := range []string{"", " green tea ", "a=b\n\t\x00", `{"a": [1]}\`, "<&>\u2028", "茶🍵", "\xff"} {
		f.Add(text, "value")
		f.Add("key", text)
	}
	f.Add(strings.Repeat("k", maxKey), strings.Repeat("\n", maxValue))
	f.Fuzz(func(t *testing.T, key, value string) {
		original, restored := newStore(), newStore()
		require.NoError(t, original.Apply([]raft.Command{{Data: put{Key: key, Value: value}.encode()}}))
		restored.values["stale"] = "value"
		write, err := original.Snapshot()
		require.NoError(t, err)
		var snapshot bytes.Buffer
		require.NoError(t, write(&snapshot))
		require.NoError(t, restored.Restore(&snapshot))
		require.Equal(t, original.values, restored.values)
	})
}
