package bolt_test

import (
	"path/filepath"
	"testing"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/bolt"
	"github.com/parley-go/parley/quorum/quorumtest"
)

// bbolt uses the file system directly, so a test cannot take its power away.
func TestStorage(t *testing.T) {
	quorumtest.TestStorage(t, quorumtest.Config{Open: func(dir string) (quorum.Storage, error) {
		return bolt.Open(filepath.Join(dir, "quorum.db"), bolt.Config{})
	}})
}
