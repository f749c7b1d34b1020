package pebble

import (
	"io"
	"regexp"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"
)

// Otherwise Close would wait for the backup, the backup for the commit, and the commit for Close.
func TestABackupThatWaitsForACommitDoesNotBlockClose(t *testing.T) {
	s, err := Open(t.TempDir(), Config{})
	require.NoError(t, err)
	s.commits.running.Lock() // like a commit that is about to use the Storage
	copied := make(chan error)
	go func() {
		_, err := s.WriteTo(io.Discard)
		copied <- err
	}()
	waiting := regexp.MustCompile(`\(\*Mutex\)\.Lock.*\n.*\n.*\(\*Storage\)\.WriteTo`)
	for stacks := make([]byte, 1<<20); !waiting.Match(stacks[:runtime.Stack(stacks, true)]); {
		runtime.Gosched() // synctest cannot wait until a mutex blocks
	}
	canClose := s.inUse.TryLock()
	if canClose {
		s.inUse.Unlock()
	}
	s.commits.running.Unlock()
	require.NoError(t, <-copied)
	require.NoError(t, s.Close())
	require.True(t, canClose)
}
