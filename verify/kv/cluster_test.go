package kv

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// waitTimeout is how long a test waits for a condition before it fails.
const waitTimeout = 20 * time.Second

// The timeouts of shortTimeouts.
const (
	commandTimeout = time.Second
	keepAlive      = 500 * time.Millisecond
)

// A server is one process of examples/kv.
type server struct {
	name          string
	clientAddress string
	nodeAddress   string // for the other servers
	args          []string

	cmd    *exec.Cmd // nil after kill
	stdin  io.Closer
	exited chan struct{}
	log    *logTail
}

// A cluster is some servers, and the proxies between them.
type cluster struct {
	t       *testing.T
	servers []*server
	proxies map[[2]string]*proxy // by the names of the server that dials and of its peer
}

// startQuorumCluster starts servers with -mode ap, the default, and waits until they are
// ready.
func startQuorumCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	return startCluster(t, func(string) []string { return flags })
}

// startRaftCluster starts servers with -mode cp and short timeouts, which take snapshots
// often, and waits until they are ready.
func startRaftCluster(t *testing.T, flags ...string) *cluster {
	t.Helper()
	dir := t.TempDir()
	return startCluster(t, func(name string) []string {
		return slices.Concat(shortTimeouts(), []string{
			"-mode", "cp", "-data", filepath.Join(dir, name), "-heartbeat", "50ms", "-election", "250ms", "-snapshot", "500",
		}, flags)
	})
}

// shortTimeouts returns flags that make servers detect faults quickly.
func shortTimeouts() []string {
	return []string{"-timeout", commandTimeout.String(), "-keepalive", keepAlive.String()}
}

// startCluster starts three servers, each with its own flags, and waits until they are
// ready.
func startCluster(t *testing.T, flags func(name string) []string) *cluster {
	t.Helper()
	return startServers(t, []string{"a", "b", "c"}, flags)
}

// startServers is startCluster with any number of servers.
func startServers(t *testing.T, names []string, flags func(name string) []string) *cluster {
	t.Helper()
	c := &cluster{t: t, proxies: map[[2]string]*proxy{}}
	dir := filepath.Join(t.TempDir(), "certs")
	runProgram(t, append([]string{"certify", "-dir", dir}, names...)...)
	for _, name := range names {
		c.servers = append(c.servers, &server{name: name, clientAddress: freeAddress(t), nodeAddress: freeAddress(t), log: &logTail{}})
	}
	for _, s := range c.servers {
		var peers []string
		for _, peer := range c.servers {
			address := peer.nodeAddress
			if peer != s {
				p := startProxy(t, peer.nodeAddress)
				c.proxies[[2]string{s.name, peer.name}] = p
				address = p.address()
			}
			peers = append(peers, peer.name+"="+address)
		}
		s.args = append([]string{
			"serve", "-with-stdin", "-name", s.name, "-listen", s.clientAddress, "-peers", strings.Join(peers, ","),
			"-certs", filepath.Join(dir, s.name),
		}, flags(s.name)...)
		s.start(t)
		t.Cleanup(s.kill)
	}
	t.Cleanup(func() {
		for _, s := range c.servers {
			if s.log.hasCrash() {
				t.Errorf("server %s panicked or has a data race", s.name)
			}
		}
		if t.Failed() {
			for _, s := range c.servers {
				t.Logf("end of the log of server %s:\n%s", s.name, s.log)
			}
		}
	})
	for _, s := range c.servers {
		s.waitReady(t)
	}
	return c
}

func (c *cluster) server(name string) *server {
	for _, s := range c.servers {
		if s.name == name {
			return s
		}
	}
	c.t.Fatalf("no server %q", name)
	return nil
}

// cut blocks all data from one server to another, until heal.
func (c *cluster) cut(from, to string)  { c.setBlocked(from, to, true) }
func (c *cluster) heal(from, to string) { c.setBlocked(from, to, false) }

func (c *cluster) setBlocked(from, to string, blocked bool) {
	c.proxies[[2]string{from, to}].forward.setBlocked(blocked)
	c.proxies[[2]string{to, from}].backward.setBlocked(blocked)
}

// isolate blocks all data between one server and its peers, until reconnect. Clients can
// still use the server.
func (c *cluster) isolate(name string)   { c.setIsolated(name, true) }
func (c *cluster) reconnect(name string) { c.setIsolated(name, false) }

func (c *cluster) setIsolated(name string, isolated bool) {
	for _, peer := range c.servers {
		if peer.name != name {
			c.setBlocked(name, peer.name, isolated)
			c.setBlocked(peer.name, name, isolated)
		}
	}
}

// requireStopOnSIGTERM sends SIGTERM to all servers, and requires that they exit with
// status 0.
func (c *cluster) requireStopOnSIGTERM() {
	c.t.Helper()
	for _, s := range c.servers {
		require.NoError(c.t, s.cmd.Process.Signal(syscall.SIGTERM))
	}
	for _, s := range c.servers {
		select {
		case <-s.exited:
			require.Zero(c.t, s.cmd.ProcessState.ExitCode(), "server %s: %s", s.name, s.log)
		case <-time.After(waitTimeout):
			c.t.Fatalf("server %s does not exit", s.name)
		}
	}
}

func (s *server) start(t *testing.T) {
	t.Helper()
	cmd := exec.Command(kvBinary, s.args...)
	cmd.Stderr = s.log
	stdin, err := cmd.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, cmd.Start())
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait()
		close(exited)
	}()
	s.cmd, s.stdin, s.exited = cmd, stdin, exited
}

// kill sends SIGKILL, and returns when the process has ended.
func (s *server) kill() {
	if s.cmd == nil {
		return
	}
	_ = s.cmd.Process.Kill()
	<-s.exited
	_ = s.stdin.Close()
	s.cmd = nil
}

// pause stops the process with SIGSTOP, until resume.
func (s *server) pause(t *testing.T) {
	t.Helper()
	require.NoError(t, s.cmd.Process.Signal(syscall.SIGSTOP))
}

func (s *server) resume(t *testing.T) {
	t.Helper()
	require.NoError(t, s.cmd.Process.Signal(syscall.SIGCONT))
}

// waitReady waits until the server has recovered its data.
func (s *server) waitReady(t *testing.T) {
	t.Helper()
	require.Eventually(t, func() bool {
		info, err := s.do("INFO")
		return err == nil && infoField(info, "state") == "ready"
	}, waitTimeout, 10*time.Millisecond, "server %s is not ready", s.name)
}

// doUntilSuccess repeats a command until there is no error.
func (s *server) doUntilSuccess(t *testing.T, args ...string) (reply string) {
	t.Helper()
	require.Eventually(t, func() bool {
		var err error
		reply, err = s.do(args...)
		return err == nil
	}, waitTimeout, 5*time.Millisecond, "%q always fails on server %s", args, s.name)
	return reply
}

// isConnectedTo reports whether the server has a connection to a peer.
func (s *server) isConnectedTo(t *testing.T, peer *server) bool {
	t.Helper()
	info, err := s.do("INFO")
	require.NoError(t, err)
	return slices.Contains(strings.Split(infoField(info, "peers_up"), ","), peer.name)
}

// infoNumber returns a number from the reply to INFO.
func (s *server) infoNumber(t *testing.T, name string) int {
	t.Helper()
	info, err := s.do("INFO")
	require.NoError(t, err)
	n, err := strconv.Atoi(infoField(info, name))
	require.NoError(t, err, "field %s of server %s", name, s.name)
	return n
}

// openFiles returns the number of open file descriptors of the process.
func (s *server) openFiles(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.cmd.Process.Pid))
	require.NoError(t, err)
	return len(entries)
}

// infoField returns the value of one line of INFO.
func infoField(info, name string) string {
	_, rest, _ := strings.Cut(info, "\r\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r\n")
	return value
}

// freeAddress returns an address with a free port, and never the same one twice. A
// restarted server needs its port again. So the ports are below those that the operating
// system uses for outgoing connections.
func freeAddress(t *testing.T) string {
	t.Helper()
	for range 100 {
		port := firstPort + (portOffset+int(portsTaken.Add(1)))%portCount
		address := net.JoinHostPort("127.0.0.1", strconv.Itoa(port))
		if l, err := net.Listen("tcp", address); err == nil {
			require.NoError(t, l.Close())
			return address
		}
	}
	t.Fatal("no free port")
	return ""
}

const firstPort, portCount = 12_000, 8_000

var (
	portOffset = rand.IntN(portCount) // random, because another run of the tests may use ports, too
	portsTaken atomic.Int64
)

// runProgram runs examples/kv until it exits, and returns its output.
func runProgram(t *testing.T, args ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, kvBinary, args...).CombinedOutput()
	require.NoError(t, err, "kv %s:\n%s", strings.Join(args, " "), out)
	return string(out)
}

// A logTail keeps the end of a log. After a panic or a data race it keeps the report of
// that instead.
type logTail struct {
	mu    sync.Mutex
	text  []byte
	crash bool // text contains a panic or a data race
}

func (l *logTail) hasCrash() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.crash
}

func (l *logTail) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	const tailSize, maxSize = 8 << 10, 64 << 10
	if len(l.text) < maxSize {
		l.text = append(l.text, p...)
	}
	l.crash = l.crash || bytes.Contains(l.text, []byte("DATA RACE")) || bytes.Contains(l.text, []byte("goroutine "))
	if extra := len(l.text) - tailSize; extra > 0 && !l.crash {
		l.text = bytes.Clone(l.text[extra:])
	}
	return len(p), nil
}

func (l *logTail) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return string(l.text)
}
