package processor

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/openloop"
)

// serverVariable tells a process of this test program to be the server. Its value has the settings in JSON.
const serverVariable = "BENCH_PROCESSOR_SERVER"

// settings describe a server.
type settings struct {
	Protocol   protocolName
	Processors int
	Steps      int // of the computation for one call
	Guard      guardName
	Yields     bool
}

func TestMain(m *testing.M) {
	text := os.Getenv(serverVariable)
	if text == "" {
		m.Run()
		return
	}
	if err := runServer(text); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// runServer prints its address, and serves until the standard input is closed.
func runServer(text string) error {
	var s settings
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return err
	}
	runtime.GOMAXPROCS(s.Processors)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	fmt.Println(listener.Addr())
	ended := make(chan error)
	go func() { ended <- protocols[s.Protocol].serve(listener, s.Guard, s.work) }()
	go func() {
		_, err := io.Copy(io.Discard, os.Stdin)
		ended <- err
	}()
	return <-ended
}

// start runs a server in a new process, and returns a client for it.
func start(b *testing.B, s settings) (call openloop.Call, stop func()) {
	text, err := json.Marshal(s)
	require.NoError(b, err)
	server := exec.CommandContext(b.Context(), os.Args[0])
	server.Env = append(os.Environ(), serverVariable+"="+string(text))
	server.Stderr = os.Stderr
	_, err = server.StdinPipe()
	require.NoError(b, err)
	output, err := server.StdoutPipe()
	require.NoError(b, err)
	require.NoError(b, server.Start())
	address, err := bufio.NewReader(output).ReadString('\n')
	require.NoError(b, err)
	call, closeClient, err := protocols[s.Protocol].dial(strings.TrimSpace(address))
	require.NoError(b, err)
	require.NoError(b, call(b.Context()))
	return call, func() {
		require.NoError(b, closeClient())
		require.NoError(b, server.Process.Kill())
		_ = server.Wait()              // reports the kill
		if runtime.GOOS != "windows" { // there, a killed process has exited too
			require.False(b, server.ProcessState.Exited(), "the server has failed")
		}
	}
}

// work is the handler.
func (s settings) work() {
	if s.Yields {
		runtime.Gosched()
	}
	compute(s.Steps)
}

// result keeps the compiler from leaving out the computation.
var result atomic.Uint64

func compute(steps int) {
	var x uint64
	for range steps {
		x = x*6364136223846793005 + 1
	}
	result.Store(x)
}

// stepsIn returns how many steps this machine computes in a time.
func stepsIn(d time.Duration) int {
	const steps = 20_000_000
	times := make([]time.Duration, 5)
	for i := range times {
		began := time.Now()
		compute(steps)
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return int(steps * d / times[len(times)/2])
}
