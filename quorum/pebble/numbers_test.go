package pebble

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/quorum"
)

func TestEveryAcceptedNumberWorks(t *testing.T) {
	extremes.Subject[Config]{
		Accepts: func(c Config) bool {
			_, err := Open("numbers_test.go/dir", c) // Open checks c before it fails to make the directory
			return !errors.Is(err, quorum.ErrInvalid)
		},
		Work: func(t *testing.T, c Config) int {
			s, err := Open(t.TempDir(), c)
			require.NoError(t, err)
			defer func() { require.NoError(t, s.Close()) }()
			require.NoError(t, s.Put("key", record("value")))
			found, err := s.Get("key")
			require.NoError(t, err)
			require.Equal(t, record("value"), found)
			return 1
		},
	}.Try(t)
}
