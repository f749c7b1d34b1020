package servertest

import (
	"testing"

	"github.com/parley-go/parley/server"
)

// Failure is like Run, but returns the text with which Run would fail the test.
func Failure(t *testing.T, seed uint64, start func(server.Config) (Node, error)) string {
	log := journal{seed: seed}
	simulate(t, &log, ofService, start)
	return log.failure()
}

// RunForLibrary is like Run, but also draws incidents, and has stricter rules.
func RunForLibrary(t *testing.T, seed uint64, start func(server.Config) (Node, error)) {
	t.Helper()
	log := journal{seed: seed}
	defer log.report(t)
	simulate(t, &log, ofLibrary, start)
}
