package pebble_test

import (
	"io"
	"testing"

	"github.com/parley-go/parley/internal/testkit/mounttest"
	"github.com/parley-go/parley/quorum/pebble"
)

func TestOpenRefusesAMountWhoseLocksAreLocal(t *testing.T) {
	mounttest.RequireRefusal(t, func(dir string) (io.Closer, error) {
		return pebble.Open(dir, pebble.Config{})
	})
}
