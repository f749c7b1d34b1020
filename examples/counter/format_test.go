package main

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/tcp"
)

func TestStateOfRelease2Loads(t *testing.T) {
	snapshot, err := os.ReadFile("testdata/release2/snapshot.json")
	require.NoError(t, err)
	var c counter
	require.NoError(t, c.Restore(bytes.NewReader(snapshot)))
	commands := []raft.Command{{Data: []byte("50")}}
	require.NoError(t, c.Apply(commands))
	require.Equal(t, "8", string(commands[0].Result))
}

func TestKeysOfRelease2Load(t *testing.T) {
	file, err := os.ReadFile("testdata/release2/keys.json")
	require.NoError(t, err)
	var keys tcp.Credentials
	require.NoError(t, json.Unmarshal(file, &keys))
	require.Equal(t, tcp.Credentials{Authority: []byte("a"), Certificate: []byte("c"), Key: []byte("k")}, keys)
}
