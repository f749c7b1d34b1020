package kv

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"
	"go.uber.org/goleak"
)

// kvBinary is the path of the program examples/kv. TestMain builds it.
var kvBinary string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "parley-verify-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	kvBinary = filepath.Join(dir, "kv")
	build := exec.Command("go", "build", "-C", "../../examples", buildFlags, "-o", kvBinary, "./kv")
	build.Stdout, build.Stderr = os.Stderr, os.Stderr
	if err := build.Run(); err != nil {
		fmt.Fprintln(os.Stderr, "building examples/kv:", err)
		os.Exit(1)
	}
	redis.SetLogger(&logging.VoidLogger{}) // it would log every connection that a fault breaks
	goleak.VerifyTestMain(m, goleak.Cleanup(func(status int) {
		_ = os.RemoveAll(dir)
		os.Exit(status)
	}))
}
