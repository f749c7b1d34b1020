package wal_test

import (
	"io"
	"testing"

	"github.com/parley-go/parley/internal/testkit/mounttest"
	"github.com/parley-go/parley/raft/wal"
)

func TestOpenRefusesAMountWhoseLocksAreLocal(t *testing.T) {
	mounttest.RequireRefusal(t, func(dir string) (io.Closer, error) {
		return wal.Open(dir, wal.Config{})
	})
}
