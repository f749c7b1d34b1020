package table_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

var (
	large      = flag.Bool("large", false, "run real processes with a full table")
	maxMiB     = flag.Int64("large.mib", 0, "table.Config.MaxBytes in MiB; 0 is its default")
	valueBytes = flag.Int("large.value", 100, "the bytes of each value")
)

// promisedMemory is that of the comment of table.Config.MaxBytes.
func promisedMemory(maxBytes int64) int64 { return 5*maxBytes + 256<<20 }

// A process is a largeNode. Its sockets outlast it.
type process struct {
	settings
	t              *testing.T
	peers, control *net.TCPListener
	cmd            *exec.Cmd
}

func newProcess(t *testing.T, name string) *process {
	listen := func() *net.TCPListener {
		l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		require.NoError(t, err)
		t.Cleanup(func() { _ = l.Close() })
		return l
	}
	s := settings{Name: name, Dir: filepath.Join(t.TempDir(), name), MaxBytes: *maxMiB << 20, ValueBytes: *valueBytes}
	return &process{settings: s, t: t, peers: listen(), control: listen()}
}

func (p *process) start(voters ...string) {
	p.Voters = voters
	text, err := json.Marshal(p.settings)
	require.NoError(p.t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env, cmd.Stderr = append(os.Environ(), nodeVariable+"="+string(text)), p.t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} // a paused node does not notice the end of its input
	for _, l := range []*net.TCPListener{p.peers, p.control} {
		file, err := l.File()
		require.NoError(p.t, err)
		defer file.Close()
		cmd.ExtraFiles = append(cmd.ExtraFiles, file)
	}
	_, err = cmd.StdinPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, cmd.Start())
	p.cmd = cmd
	p.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

func (p *process) ask(path string) (r report, err error) {
	client := http.Client{Timeout: 30 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Get("http://" + p.control.Addr().String() + path)
	if err != nil {
		return r, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		return r, fmt.Errorf("%s of %s: %s %w", path, p.Name, body, err)
	}
	return r, json.Unmarshal(body, &r)
}

func (p *process) do(path string) report {
	r, err := p.ask(path)
	require.NoError(p.t, err)
	return r
}

func (p *process) await(done func(report) bool) {
	for end := time.Now().Add(10 * time.Minute); !done(p.do("/")); time.Sleep(100 * time.Millisecond) {
		require.True(p.t, time.Now().Before(end), "%s: %+v", p.Name, p.do("/"))
	}
}

func (p *process) work() {
	p.do("/work")
	p.await(func(r report) bool { return r.HasLease && r.Writes > 100 })
}

func (p *process) peakMemory() (bytes int64) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", p.cmd.Process.Pid))
	require.NoError(p.t, err)
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(rest, &bytes)
	require.NoError(p.t, err)
	return bytes << 10
}

func snapshotAll(t *testing.T, all []*process) {
	done := make(chan error, len(all))
	for _, p := range all {
		go func() { _, err := p.ask("/snapshot"); done <- err }()
	}
	for range all {
		require.NoError(t, <-done)
	}
}

// Each node holds a lease and writes. No step may cause an election, a lost lease or a failed write, or take more memory
// than promised. A busy machine causes elections by itself, so run this on a quiet one:
//
//	go -C verify test ./table -run FullTable -large -v -timeout 1h
func TestFullTableDisturbsNoNode(t *testing.T) {
	if !*large {
		t.Skip("needs -large")
	}
	all := []*process{newProcess(t, "a"), newProcess(t, "b"), newProcess(t, "c")}
	added := newProcess(t, "d")
	for _, p := range all {
		added.Seeds = append(added.Seeds, p.peers.Addr().String())
	}
	for _, p := range all {
		p.Seeds = added.Seeds
		p.start("a", "b", "c")
	}
	all[0].do("/init")
	for _, p := range all {
		p.do("/ready")
	}
	all[0].await(func(r report) bool { return r.Leaders[1] != "" })
	var paused *process // it loses its lease, and its own writes may fail
	step := func(name string, f func(follower *process, others []*process)) {
		before, began := all[0].do("/"), time.Now()
		i := slices.IndexFunc(all, func(p *process) bool { return !slices.Contains(before.Leaders[:], p.Name) })
		f(all[i], slices.Delete(slices.Clone(all), i, i+1))
		took, peak, slowest := time.Since(began), int64(0), time.Duration(0)
		for _, p := range all {
			r := p.do("/ready")
			assert.Equal(t, before.Terms, r.Terms, "%s: the terms on %s", name, p.Name)
			if peak = max(peak, p.peakMemory()); p != paused {
				slowest = max(slowest, r.SlowestWrite)
				assert.False(t, r.HasLostLease, "%s: %s has lost its lease", name, p.Name)
				assert.Zero(t, r.FailedWrites, "%s: the failed writes of %s", name, p.Name)
			}
		}
		assert.LessOrEqual(t, peak, promisedMemory(before.Stats.MaxBytes), "%s: the memory", name)
		t.Logf("STEP %-28s %6.1f s; so far %5d MiB at the peak, and %5.2f s for the slowest write", name, took.Seconds(), peak>>20, slowest.Seconds())
	}
	step("fill", func(p *process, _ []*process) {
		s := p.do("/fill").Stats
		require.Greater(t, s.Bytes, s.MaxBytes*97/100)
		t.Logf("STEP %d rows of %d bytes, %d of %d MiB", s.Rows["rows"], *valueBytes, s.Bytes>>20, s.MaxBytes>>20)
	})
	step("begin to write", func(*process, []*process) {
		for _, p := range all {
			p.work()
		}
	})
	step("snapshots on all nodes", func(*process, []*process) { snapshotAll(t, all) })
	step("kill and restart a follower", func(p *process, _ []*process) {
		require.NoError(t, p.cmd.Process.Kill())
		_ = p.cmd.Wait()
		p.start()
		p.do("/ready")
		p.work()
	})
	step("add a member", func(p *process, _ []*process) {
		added.start()
		p.do("/add?" + added.Name)
		added.do("/ready")
		added.work()
		all = append(all, added)
	})
	var loads int
	step("pause a follower", func(p *process, others []*process) {
		paused, loads = p, p.do("/").Loads
		require.NoError(t, p.cmd.Process.Signal(syscall.SIGSTOP))
		others[0].do("/fill") // replaces each row, so the log of the others moves on
		snapshotAll(t, others)
		require.NoError(t, p.cmd.Process.Signal(syscall.SIGCONT))
		began := time.Now()
		p.do("/ready")
		t.Logf("STEP the follower has caught up in %.1f s", time.Since(began).Seconds())
	})
	paused.await(func(r report) bool { return r.Loads > loads })
}
