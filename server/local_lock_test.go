package server_test

import (
	"io"
	"testing"

	"github.com/parley-go/parley/internal/testkit/mounttest"
	"github.com/parley-go/parley/server"
)

func TestStartRefusesAMountWhoseLocksAreLocal(t *testing.T) {
	mounttest.RequireRefusal(t, func(dir string) (io.Closer, error) {
		return server.Start(configure(t, "-name", "a", "-voters", "a", "-plaintext", "-dir", dir))
	})
}
