package redis_test

import (
	"fmt"
	"os"
	"testing"

	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/testkit/redistest"
)

// address is the address of the redis-server that TestMain starts.
var address string

// TestMain starts a redis-server for all tests.
func TestMain(m *testing.M) {
	var stop func()
	var err error
	if address, stop, err = redistest.Start(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	status := m.Run()
	stop()
	if err := goleak.Find(); status == 0 && err != nil {
		fmt.Fprintln(os.Stderr, err)
		status = 1
	}
	os.Exit(status)
}
