package bolt_test

import (
	"io"
	"path/filepath"
	"testing"

	"github.com/parley-go/parley/internal/testkit/mounttest"
	"github.com/parley-go/parley/quorum/bolt"
)

func TestOpenRefusesAMountWhoseLocksAreLocal(t *testing.T) {
	mounttest.RequireRefusal(t, func(dir string) (io.Closer, error) {
		return bolt.Open(filepath.Join(dir, "quorum.db"), bolt.Config{})
	})
}
