//go:build linux

// Package network compares Parley with etcd, gRPC and memberlist on the TCP of the kernel, over long,
// narrow and lossy links. It needs Linux, root and the program ip, and runs only with BENCH_NETWORK=1.
//
// Each node is a network namespace without a route to the network of the machine. The benchmark forwards
// the packets between them, which adds up to a millisecond in each direction. Each pair of nodes has a
// link of its own with 100 Mbit/s, unless a row names another rate. The rate and the loss apply to each
// direction, and a full link buffers 100 ms. TCP uses CUBIC. Bytes are those of whole IP packets.
//
// All systems have their default timers, unless a table says otherwise. They use mutual TLS, except that
// memberlist has a shared key. The stores have three processes that sync their writes. There, "parley" is
// examples/kv with -mode cp, and "parley-ap" is its default mode, which has no leader, so that its first
// node takes that place. Each client runs on the node of its server. A command fails after 2 s, which is
// the default of kv. Each server gets one write before a measurement.
//
// The cells of a table mostly wait, so they usually run at the same time, each on nodes of its own. They share
// the processors, which shows in the times at 2 ms. The output of the program says how many packets
// a busy machine has delayed.
package network

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"github.com/parley-go/parley/bench/kv/servers"
)

// kvVariable has the path of the program kv. Only runIsolated sets it.
const kvVariable = "BENCH_NETWORK_KV"

func TestMain(m *testing.M) {
	var err error
	switch {
	case os.Getenv("BENCH_NETWORK") == "":
		fmt.Println("skipped: this folder needs root, and runs only with BENCH_NETWORK=1")
	case os.Getenv(nodeVariable) != "":
		err = runNode(os.Getenv(nodeVariable))
	case os.Getenv(kvVariable) != "":
		servers.Main(m)
	default:
		err = runIsolated()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runIsolated builds kv, and starts this program again in an empty network namespace. So even a socket
// that a library opens outside of its host cannot reach the network of the machine.
func runIsolated() error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	kv := self + "-kv" // is removed together with the test program
	build := exec.Command("go", "build", "-o", kv, "./kv")
	build.Dir = filepath.Join("..", "..", "examples")
	if out, err := build.CombinedOutput(); err != nil {
		return fmt.Errorf("build kv: %w\n%s", err, out)
	}
	runtime.LockOSThread() // the end of this thread sends Pdeathsig
	again := exec.Command(self, os.Args[1:]...)
	again.Env = append(os.Environ(), kvVariable+"="+kv)
	again.Stdout, again.Stderr = os.Stdout, os.Stderr
	again.SysProcAttr = &syscall.SysProcAttr{Unshareflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := again.Start(); err != nil {
		return fmt.Errorf("create a network namespace, which needs root: %w", err)
	}
	return again.Wait()
}
