package main

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func TestRestoreUndoesSnapshot(t *testing.T) {
	for name, items := range map[string]cart{
		"no items":      nil,
		"empty item":    {""},
		"free text":     {"green tea", "{\r\n\t\"größe\": 1\n}\x00"},
		"invalid UTF-8": {"\xff\xfe"},
		"large":         {strings.Repeat("x", 1<<20)},
	} {
		t.Run(name, func(t *testing.T) {
			saved, restored := &cartMachine{}, &cartMachine{cart: cart{"old", "older"}}
			for _, item := range items {
				require.NoError(t, saved.Apply([]raft.Command{{Data: []byte(item)}}))
			}
			write, err := saved.Snapshot()
			require.NoError(t, err)
			var snapshot bytes.Buffer
			require.NoError(t, write(&snapshot))
			require.NoError(t, restored.Restore(&snapshot))
			require.Equal(t, items, restored.items())
		})
	}
}
