package pubsub_test

import (
	"io"
	"testing"

	"github.com/parley-go/parley/internal/testkit/mounttest"
	"github.com/parley-go/parley/pubsub"
)

func TestOpenLogRefusesAMountWhoseLocksAreLocal(t *testing.T) {
	mounttest.RequireRefusal(t, func(dir string) (io.Closer, error) {
		return pubsub.OpenLog(dir, pubsub.LogConfig{})
	})
}
