// Package operate follows the runbooks in docs with real processes and the installed command parley, and
// tests the page of package admin in a browser. The tests need Linux, prlimit, tar and Chromium.
//
//	go test ./operate
//	go test ./operate -run Page -screenshots /tmp   # also saves pictures of the page
package operate

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

const (
	timeout  = 2 * time.Minute // for each condition
	interval = 100 * time.Millisecond
	token    = "the token of the tests"
)

var (
	screenshots = flag.String("screenshots", "", "save pictures of the page in this `directory`")
	binDir      string       // has the command
	machines    atomic.Int32 // counts the loopback addresses that are in use
)

func TestMain(m *testing.M) {
	if kind := os.Getenv(serviceVariable); kind != "" {
		if err := runService(kind, os.Args[1:]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	var err error
	if binDir, err = os.MkdirTemp("", "parley-operate-"); err != nil {
		panic(err)
	}
	install := exec.Command("go", "install", "-C", "../..", "./cmd/parley")
	install.Env = append(os.Environ(), "GOBIN="+binDir)
	if out, err := install.CombinedOutput(); err != nil {
		panic(string(out))
	}
	_ = flag.Set("test.parallel", "4") // the tests mostly wait; a flag on the command line replaces this
	goleak.VerifyTestMain(m, goleak.Cleanup(func(status int) {
		_ = os.RemoveAll(binDir)
		os.Exit(status)
	}))
}

// A cluster is a directory with the files of some nodes, in which an operator types commands.
type cluster struct {
	*testing.T
	kind  string // of the service
	dir   string
	nodes map[string]*node
}

// A node is a machine with a process of the service. Its data is in the folder with its name.
type node struct {
	name                 string
	peer, admin, clients string // addresses; only kv uses the last one
	cmd                  *exec.Cmd
}

// newCluster makes certificates for the nodes, and starts none of them.
func newCluster(t *testing.T, kind string, names ...string) *cluster {
	t.Parallel()
	c := &cluster{T: t, kind: kind, dir: t.TempDir(), nodes: map[string]*node{}}
	for _, name := range names {
		// Each node has an IP address of its own, so that nothing takes its ports while it is stopped.
		host := fmt.Sprintf("127.%d.%d.%d:0", 1+os.Getpid()/256%250, os.Getpid()%256, machines.Add(1)%254+1)
		first, second, third := must(net.Listen("tcp", host)), must(net.Listen("tcp", host)), must(net.Listen("tcp", host))
		c.nodes[name] = &node{name: name, peer: first.Addr().String(), admin: second.Addr().String(), clients: third.Addr().String()}
		_, _, _ = first.Close(), second.Close(), third.Close()
	}
	t.Cleanup(func() {
		c.kill(names...)
		for _, name := range names {
			if log, _ := os.ReadFile(c.path(name + ".log")); t.Failed() {
				t.Logf("the log of %s ends with:\n%s", name, log[max(0, len(log)-3000):])
			}
		}
	})
	c.run(0, "", "parley certs "+strings.Join(names, " "))
	return c
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func (c *cluster) path(name string) string { return filepath.Join(c.dir, name) }

// start starts the processes of some nodes with some flags.
func (c *cluster) start(flags string, names ...string) {
	var seeds []string
	for _, n := range c.nodes {
		seeds = append(seeds, n.name+"="+n.peer)
	}
	for _, name := range names {
		n, log := c.nodes[name], must(os.OpenFile(c.path(name+".log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
		n.cmd = exec.Command(must(os.Executable()), append(strings.Fields(flags), "-name", name, "-admin", n.admin, "-nodes", strings.Join(seeds, ","))...)
		n.cmd.Env = append(os.Environ(), serviceVariable+"="+c.kind)
		if c.kind == "kv" {
			n.cmd = kvCommand(n, flags, strings.Join(seeds, ","))
		}
		n.cmd.Dir = c.dir
		// Through a pipe, so that a limit on the size of files does not affect the log.
		n.cmd.Stderr = struct{ io.Writer }{log}
		must(n.cmd.StdinPipe()) // the service ends with this process
		require.NoError(c, n.cmd.Start())
		c.Cleanup(func() { _ = log.Close() })
	}
}

// startNew is like start for a new or a restored cluster. A service on package server then needs its operator.
func (c *cluster) startNew(flags string, names ...string) {
	c.start(flags, names...)
	if c.kind == "raft" {
		c.initCluster(names[0])
	}
}

// initCluster runs the command when the status of a node shows that it waits.
func (c *cluster) initCluster(name string) {
	c.Helper()
	c.await(3, "this node (is empty|has only a backup)", "parley status -addr $"+name)
	c.run(0, "new cluster", "parley init "+name)
}

func (c *cluster) signal(signal syscall.Signal, names ...string) (errs []error) {
	for _, name := range names {
		if n := c.nodes[name]; n.cmd != nil {
			_ = n.cmd.Process.Signal(signal) // it may have ended by itself
			errs, n.cmd = append(errs, n.cmd.Wait()), nil
		}
	}
	return errs
}

func (c *cluster) kill(names ...string) { c.signal(syscall.SIGKILL, names...) }

func (c *cluster) stop(name string) { require.NoError(c, c.signal(syscall.SIGTERM, name)[0]) }

func (c *cluster) loseDisk(names ...string) {
	c.kill(names...)
	for _, name := range names {
		require.NoError(c, os.RemoveAll(c.path(name)))
	}
}

// sh runs a line in a shell, in which $a is the admin address of node a, and so on.
func (c *cluster) sh(line string) (status int, output string) {
	cmd := exec.CommandContext(c.Context(), "sh", "-ec", line)
	cmd.Dir, cmd.Env = c.dir, []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "PARLEY_TOKEN=" + token}
	for _, n := range c.nodes {
		cmd.Env = append(cmd.Env, n.name+"="+n.admin)
	}
	out, _ := cmd.CombinedOutput()
	return cmd.ProcessState.ExitCode(), string(out)
}

// run requires an exit status, and a pattern in the output.
func (c *cluster) run(status int, pattern, line string) {
	c.Helper()
	got, output := c.sh(line)
	c.Logf("$ %s\n%s", line, output)
	require.Equal(c, status, got, line)
	require.Regexp(c, pattern, output)
}

// await repeats a line until it has an exit status, and a pattern in the output. Changes need that too,
// because they refuse to rely on a node that a busy machine has stalled for a moment.
func (c *cluster) await(status int, pattern, line string) {
	c.Helper()
	var got int
	var output string
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); <-time.After(interval) {
		if got, output = c.sh(line); got == status && regexp.MustCompile(pattern).MatchString(output) {
			c.Logf("$ %s\n%s", line, output)
			return
		}
	}
	c.Fatalf("%s: want status %d and %q, got %d and\n%s", line, status, pattern, got, output)
}

func (c *cluster) waitReady(names ...string) {
	c.Helper()
	c.run(0, "yes", "parley ready -wait 2m -addr $"+strings.Join(names, ",$"))
}

// request calls the service as one of its users would.
func (c *cluster) request(name, method, path, body string) (string, error) {
	if c.kind == "kv" {
		return c.requestKV(name, method, path, body)
	}
	request := must(http.NewRequestWithContext(c.Context(), method, "http://"+c.nodes[name].admin+"/app/"+path, strings.NewReader(body)))
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	answer, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", response.Status, bytes.TrimSpace(answer))
	}
	return string(answer), err
}

// call repeats a request until it succeeds.
func (c *cluster) call(name, method, path, body string) (answer string) {
	c.Helper()
	require.EventuallyWithT(c, func(t *assert.CollectT) {
		var err error
		answer, err = c.request(name, method, path, body)
		assert.NoError(t, err)
	}, timeout, interval)
	return answer
}

// write stores the keys from first up to end, without end.
func (c *cluster) write(name string, first, end int) {
	c.Helper()
	for i := first; i < end; i++ {
		c.call(name, http.MethodPut, fmt.Sprint("key-", i), fmt.Sprint("value-", i))
	}
}

// requireKeys requires that the keys below end are stored, and that end is not.
func (c *cluster) requireKeys(name string, end int) {
	c.Helper()
	for i := range end {
		require.Equal(c, fmt.Sprint("value-", i), c.call(name, http.MethodGet, fmt.Sprint("key-", i), ""))
	}
	require.Empty(c, c.call(name, http.MethodGet, fmt.Sprint("key-", end), ""))
}

// damage changes the first byte of a text, wherever the files that match a pattern have it.
func (c *cluster) damage(pattern, text string) {
	c.Helper()
	found := false
	for _, path := range must(filepath.Glob(c.path(pattern))) {
		if content, err := os.ReadFile(path); err == nil && bytes.Contains(content, []byte(text)) {
			found = true
			require.NoError(c, os.WriteFile(path, bytes.ReplaceAll(content, []byte(text), []byte("X"+text[1:])), 0o600))
		}
	}
	require.True(c, found, "%s has no %q", pattern, text)
}

// limitFiles makes all writes of a node beyond an offset fail, like a full disk.
func (c *cluster) limitFiles(name, limit string) {
	c.run(0, "", fmt.Sprintf("prlimit --pid=%d --fsize=%s:", c.nodes[name].cmd.Process.Pid, limit))
}
