package scale

import (
	"flag"
	"runtime"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"
)

var (
	runAll    = flag.Bool("all", false, "run the whole grid instead of a sample")
	runExempt = flag.Bool("exempt", false, "also run the cells in which a default is known to be worse")
)

// One processor runs virtual time fastest, because no goroutine has to wake another thread.
func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(1)
	debug.SetGCPercent(400)
	goleak.VerifyTestMain(m)
}
