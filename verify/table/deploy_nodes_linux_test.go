package table_test

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A version is a build of ./users with its settings.
type version struct {
	binary   string
	maxBytes int
	indexed  bool
}

// A replica is a node of ./users. Its directory and the socket for its peers outlast its processes.
type replica struct {
	t      *testing.T
	name   string
	dir    string
	peers  *net.TCPListener
	seeds  string
	client http.Client

	// These change only while the replica is not in service.
	version version
	cmd     *exec.Cmd
	url     string

	inService bool // the load goes to it; guarded by load.mu
	calls     sync.WaitGroup
}

func buildUsers(t *testing.T) string {
	binary := filepath.Join(t.TempDir(), "users")
	output, err := exec.Command("go", "build", "-ldflags=-w", "-o", binary, "./users").CombinedOutput()
	require.NoError(t, err, "%s", output)
	return binary
}

func newReplicas(t *testing.T) (all []*replica) {
	var seeds []string
	for _, name := range names {
		peers, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		t.Cleanup(func() { _ = peers.Close() })
		seeds = append(seeds, peers.Addr().String())
		all = append(all, &replica{t: t, name: name, dir: filepath.Join(t.TempDir(), name), peers: peers})
	}
	for _, r := range all {
		r.seeds = strings.Join(seeds, ",")
		r.client.Transport = &http.Transport{MaxIdleConnsPerHost: writerCount}
	}
	return all
}

func (r *replica) start(v version) {
	cmd := exec.Command(v.binary, "-name", r.name, "-dir", r.dir, "-seeds", r.seeds, "-voters", strings.Join(names, ","),
		fmt.Sprint("-max-bytes=", v.maxBytes), fmt.Sprint("-index=", v.indexed))
	peers, err := r.peers.File()
	require.NoError(r.t, err)
	defer peers.Close()
	cmd.ExtraFiles = []*os.File{peers}
	cmd.Stderr = r.t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	output, err := cmd.StdoutPipe()
	require.NoError(r.t, err)
	require.NoError(r.t, cmd.Start())
	r.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })

	var address string
	_, err = fmt.Fscanln(output, &address)
	require.NoError(r.t, err, "%s has not started", r.name)
	r.version = v
	r.cmd = cmd
	r.url = "http://" + address
}

// stop requires that the process has not failed.
func (r *replica) stop() {
	r.client.CloseIdleConnections() // an HTTP server waits 5 s for a connection that has had no request
	require.NoError(r.t, r.cmd.Process.Signal(syscall.SIGTERM))
	require.NoError(r.t, r.cmd.Wait(), r.name)
}

func (r *replica) kill() {
	require.NoError(r.t, r.cmd.Process.Kill())
	_ = r.cmd.Wait() // it reports the signal
}

// startNewCluster does what "parley init" does.
func (r *replica) startNewCluster() {
	output, err := exec.Command(r.version.binary, "-init-cluster", r.dir).CombinedOutput()
	require.NoError(r.t, err, "%s", output)
}

// call returns the response. Unless that is a success, the error has it too.
func (r *replica) call(ctx context.Context, method, path, body string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, method, r.url+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	response, err := r.client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err == nil && response.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s of %s: %s", path, r.name, strings.TrimSpace(string(text)))
	}
	return string(text), err
}

func (r *replica) post(path, body string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience())
	defer cancel()
	return r.call(ctx, http.MethodPost, path, body)
}

func (r *replica) must(path, body string) string {
	text, err := r.post(path, body)
	require.NoError(r.t, err)
	return text
}

// probe returns nil if the replica is ready.
func (r *replica) probe() error {
	_, err := r.call(r.t.Context(), http.MethodGet, "/readyz", "")
	return err
}

// A replicaState has a part of table.Stats and of raft.Status.
type replicaState struct {
	Leader, NoLeaderReason string
	Bytes, MaxBytes        int64
	Indexes                []struct {
		Ready      bool
		Progress   float64
		Duplicates int
	}
}

func (r *replica) state() (s replicaState) {
	require.NoError(r.t, json.Unmarshal([]byte(r.must("/state", "")), &s))
	return s
}

// patience is how long any step may take.
func patience() time.Duration {
	if *large {
		return 15 * time.Minute
	}
	return time.Minute
}

// eventually waits until check returns nil.
func eventually(t *testing.T, check func() error) {
	t.Helper()
	end := time.Now().Add(patience())
	for err := check(); err != nil; err = check() {
		require.True(t, time.Now().Before(end), err)
		time.Sleep(10 * time.Millisecond)
	}
}
