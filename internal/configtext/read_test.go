package configtext_test

import (
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/configtext"
)

func TestReadFileHasALimit(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, 16<<20))
	content, err := configtext.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, 16<<20, len(content))

	require.NoError(t, os.Truncate(path, 16<<20+1))
	_, err = configtext.ReadFile(path)
	require.ErrorContains(t, err, path+" has more than 16 MiB")

	if runtime.GOOS == "linux" {
		_, err = configtext.ReadFile("/dev/zero")
		require.ErrorContains(t, err, "/dev/zero has more than 16 MiB")
	}
}
