package main

import (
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
