package mixed

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"
)

var serverNames = []string{"a", "b", "c"}

// A version is a program and the value of its flag -voters.
type version struct{ program, voters string }

// Three servers are upgraded one at a time and downgraded again, or the reverse, while clients write and
// take leases. No call to a running server may fail, and each command is applied once.
func TestRollingUpgradeOfServers(t *testing.T) {
	needRelease(t)
	voters := strings.Join(serverNames, ",")
	old, oldWithVoters := version{*released, ""}, version{*released, voters}
	current, currentWithVoters := version{os.Args[0], ""}, version{os.Args[0], voters}
	for name, test := range map[string]struct {
		state    string
		versions []version
	}{
		"a state machine":                {"journal", []version{oldWithVoters, current, old}},
		"a table, with -voters left set": {"table", []version{oldWithVoters, currentWithVoters, old}},
		"a table of the checkout":        {"table", []version{currentWithVoters, old, currentWithVoters}},
	} {
		t.Run(name, func(t *testing.T) {
			c := &serverCluster{t: t, dir: t.TempDir(), state: test.state, running: map[string]*serverProcess{}}
			c.found(test.versions[0])
			c.rollOut(test.versions[1:])
		})
	}
}

// found starts a new cluster. Only the checkout needs the step of an operator.
func (c *serverCluster) found(v version) {
	all := c.start(v, serverNames...)
	if v.program != *released {
		output, err := c.command(v.program, "-init-cluster", filepath.Join(c.dir, serverNames[0])).CombinedOutput()
		require.NoError(c.t, err, "%s", output)
	}
	c.awaitHealthy(all)
}

// rollOut replaces one server at a time with each version in turn.
func (c *serverCluster) rollOut(versions []version) {
	t := c.t
	var words []string
	var lastToken uint64
	for round, v := range versions {
		for _, name := range serverNames {
			stopLoad := c.startLoad(&words, &lastToken)
			c.stop(name)
			c.awaitCalls(150)
			c.awaitHealthy(c.start(v, name))
			c.awaitCalls(150)
			require.NoError(t, stopLoad())

			job := fmt.Sprint("job-", round, name)
			for i, other := range serverNames {
				require.Equal(t, strings.Join(words, " "), c.mustCall(other, "/words"), other)
				require.Equal(t, fmt.Sprint(i == 0), c.mustCall(other, "/job?"+job), "only the first call runs the job")
			}
		}
	}
	t.Logf("%d commands", len(words))
}

// A serverProcess runs TestServerProcess.
type serverProcess struct {
	command                  *exec.Cmd
	input                    io.WriteCloser
	output                   io.Reader
	nodeAddress, httpAddress string
}

type serverCluster struct {
	t     *testing.T
	dir   string
	state string // the value of -server-state

	mu      sync.RWMutex              // each call of a client holds it for reading
	running map[string]*serverProcess // guarded by mu; only the goroutine of the test changes it

	called     chan struct{}   // gets a value after a command of the load, if the test waits for it
	loadFailed context.Context // ends with the first error of the load
}

// start starts servers at new addresses, and returns them together with the running ones.
func (c *serverCluster) start(v version, names ...string) map[string]*serverProcess {
	all := maps.Clone(c.running)
	for _, name := range names {
		all[name] = c.startProcess(v, name)
	}
	var seeds []string
	for _, p := range all {
		seeds = append(seeds, p.nodeAddress)
	}
	for _, name := range names {
		_, err := fmt.Fprintln(all[name].input, strings.Join(seeds, ","))
		require.NoError(c.t, err)
	}
	for _, name := range names {
		_, err := fmt.Fscanln(all[name].output, &all[name].httpAddress)
		require.NoError(c.t, err)
	}
	return all
}

// awaitHealthy gives the servers to the clients, once each of them finds both groups healthy.
func (c *serverCluster) awaitHealthy(all map[string]*serverProcess) {
	for name, p := range all {
		require.EventuallyWithT(c.t, func(t *assert.CollectT) {
			for _, path := range []string{"/readyz", "/check"} {
				_, err := p.call(path)
				require.NoError(t, err, name)
			}
		}, patience, 100*time.Millisecond)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = all
}

// command returns a process of TestServerProcess, with flags of package server.
func (c *serverCluster) command(program string, flags ...string) *exec.Cmd {
	args := []string{"-test.run", "^TestServerProcess$", "-server-state", c.state, "--"}
	return exec.CommandContext(c.t.Context(), program, append(args, flags...)...)
}

func (c *serverCluster) startProcess(v version, name string) *serverProcess {
	p := &serverProcess{command: c.command(v.program, "-name", name, "-dir", filepath.Join(c.dir, name), "-voters", v.voters)}
	p.command.Stderr = c.t.Output()
	var err error
	p.input, err = p.command.StdinPipe()
	require.NoError(c.t, err)
	p.output, err = p.command.StdoutPipe()
	require.NoError(c.t, err)
	require.NoError(c.t, p.command.Start())
	c.t.Cleanup(func() { _ = p.command.Wait() }) // the end of the test kills it
	_, err = fmt.Fscanln(p.output, &p.nodeAddress)
	require.NoError(c.t, err)
	return p
}

// stop takes a server away from the clients, and stops it cleanly.
func (c *serverCluster) stop(name string) {
	c.mu.Lock()
	p := c.running[name]
	delete(c.running, name)
	c.mu.Unlock()
	require.NoError(c.t, p.input.Close())
	output, err := io.ReadAll(p.output)
	require.NoError(c.t, errors.Join(err, p.command.Wait()), "%s", output)
}

func (p *serverProcess) call(path string) (string, error) {
	client := http.Client{Timeout: patience, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + p.httpAddress + path)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s: %s", path, response.Status, body)
	}
	return string(body), err
}

func (c *serverCluster) mustCall(name, path string) string {
	answer, err := c.running[name].call(path)
	require.NoError(c.t, err, name)
	return answer
}

// callInTurn makes the call number i of a client, whose answer is a number.
func (c *serverCluster) callInTurn(i int, path string) (uint64, error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	names := slices.Sorted(maps.Keys(c.running))
	answer, err := c.running[names[i%len(names)]].call(path)
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(answer, 10, 64)
}

// startLoad starts a client that appends words, and one that takes a lease again and again.
func (c *serverCluster) startLoad(words *[]string, lastToken *uint64) (stop func() error) {
	ctx, cancel := context.WithCancel(c.t.Context())
	clients, ctx := errgroup.WithContext(ctx)
	c.called, c.loadFailed = make(chan struct{}), ctx
	repeat := func(step func(i int) error) {
		clients.Go(func() (err error) {
			for i := 0; err == nil && ctx.Err() == nil; i++ {
				err = step(i)
			}
			return err
		})
	}
	repeat(func(i int) error {
		word := fmt.Sprint("w", len(*words))
		position, err := c.callInTurn(i, "/append?"+word)
		if err == nil && position != uint64(len(*words)) {
			err = fmt.Errorf("%s has the position %d", word, position)
		}
		*words = append(*words, word)
		select {
		case c.called <- struct{}{}:
		default:
		}
		return err
	})
	repeat(func(i int) error {
		token, err := c.callInTurn(i, "/token?lock")
		if err == nil && token <= *lastToken {
			err = fmt.Errorf("the token %d follows %d", token, *lastToken)
		}
		*lastToken = token
		return err
	})
	return func() error {
		cancel()
		return clients.Wait()
	}
}

// awaitCalls waits until the load has appended n more words.
func (c *serverCluster) awaitCalls(n int) {
	for range n {
		select {
		case <-c.called:
		case <-c.loadFailed.Done():
			c.t.Fatal(context.Cause(c.loadFailed))
		}
	}
}
