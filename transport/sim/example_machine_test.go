package sim_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/sim"
)

// A node has a disk. The field Machine puts a log on it.
func ExampleWorld_SetDisk() {
	test := func(t *testing.T) {
		sim.Run(t, sim.Config{Seed: 7}, func(w *sim.World) {
			node := w.Join("a")
			w.SetDisk("a", sim.DiskFaults{Full: true})
			_, err := wal.Open("/data", wal.Config{Machine: node})
			fmt.Println("no space:", errors.Is(err, syscall.ENOSPC))

			w.SetDisk("a", sim.DiskFaults{})
			_, err = wal.Open("/data", wal.Config{Machine: node})
			fmt.Println("error:", err)
		})
	}
	inTest(test)
	// Output:
	// no space: true
	// error: <nil>
}

func ExampleWorld_SetClock() {
	test := func(t *testing.T) {
		sim.Run(t, sim.Config{Seed: 7}, func(w *sim.World) {
			a, b := w.Join("a"), w.Join("b")
			w.SetClock("a", -time.Hour)
			fmt.Println(a.Now().UTC())
			fmt.Println(b.Now().UTC())
		})
	}
	inTest(test)
	// Output:
	// 1999-12-31 23:00:00 +0000 UTC
	// 2000-01-01 00:00:00 +0000 UTC
}

func ExampleWorld_SetDNS() {
	test := func(t *testing.T) {
		sim.Run(t, sim.Config{Seed: 7}, func(w *sim.World) {
			w.Join("a")
			w.Join("b")
			w.SetDNS("stock", "a", "b")
			fmt.Println(net.DefaultResolver.LookupHost(context.Background(), "stock"))

			w.FailDNS(true)
			_, err := net.DefaultResolver.LookupHost(context.Background(), "stock")
			fmt.Println("failed:", err != nil)
		})
	}
	inTest(test)
	// Output:
	// [10.0.0.1 10.0.0.2] <nil>
	// failed: true
}
