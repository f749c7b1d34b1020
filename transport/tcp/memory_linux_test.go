package tcp

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var capped = flag.Bool("capped", false, "limit this process to 512 MiB; set by the test that starts it")

// With the default limits, a node survives peers that leave 8 GiB of responses unread.
func TestUnreadResponsesInAProcessOf512MiB(t *testing.T) {
	if raceEnabled {
		t.Skip("the race detector needs more memory")
	}
	run := func(name string, peers, calls int, together bool) {
		t.Run(name, func(t *testing.T) {
			if !*capped {
				runInCappedProcess(t)
				return
			}
			require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: 512 << 20, Max: 512 << 20}))
			leaveResponsesUnread(t, peers, calls, together)
			status, err := os.ReadFile("/proc/self/status")
			require.NoError(t, err)
			t.Logf("%s", regexp.MustCompile(`VmHWM.*|VmData.*`).FindAll(status, -1))
		})
	}
	run("one peer", 1, 8192, false)
	run("handlers that return together", 1, 8192, true)
	run("32 peers", 32, 256, false)
}

// runInCappedProcess runs a test in a process of its own, because the limit also counts the
// address space that earlier tests have left behind.
func runInCappedProcess(t *testing.T) {
	t.Parallel()
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.v", "-capped")
	child.Env = append(os.Environ(), "GOMAXPROCS=2", "GOGC=100") // the stack of each thread counts, too
	output, err := child.CombinedOutput()
	require.NoError(t, err, "%.5000s", output)
	t.Logf("%s", output)
}

func leaveResponsesUnread(t *testing.T, peers, calls int, together bool) {
	node := listenPlain(t, "node", Config{KeepAlive: time.Hour}) // the peers send no pings
	var started atomic.Int64
	allStarted, shared := make(chan struct{}), make([]byte, 1<<20)
	node.Serve("page", func(context.Context, string, []byte) ([]byte, error) {
		if started.Add(1) == int64(calls) {
			close(allStarted)
		}
		if together {
			<-allStarted
		}
		// No limit of the node covers what running handlers allocate. On a busy machine, hundreds
		// of them outrun the garbage collector.
		if together || peers > 1 {
			return shared, nil
		}
		return make([]byte, 1<<20), nil
	})
	for i := range peers {
		connectSlowPeer(t, node, fmt.Sprint(i)).requestMany(calls, "page")
	}
	for i := range peers {
		waitUntilAnswered(t, node, fmt.Sprint(i), calls)
	}
	held := node.Stats().Memory
	t.Logf("the node holds %d MiB", held>>20)
	for _, p := range node.Stats().Peers {
		require.Greater(t, p.Overflows, uint64(calls/2), "each peer has reached the limit")
	}
	require.LessOrEqual(t, held, int64(96<<20))
}
