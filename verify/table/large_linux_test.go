package table_test

import (
	"context"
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
	maxMiB     = flag.Int64("large.mib", 256, "table.Config.MaxBytes in MiB, in the test with several members")
	valueBytes = flag.Int("large.value", 100, "the bytes of each value")
	loneRows   = flag.Int("large.rows", 10_000_000, "the rows of the test with one member")
	hasLimit   = flag.Bool("large.limit", false, "give each node the GOMEMLIMIT that the manual advises")
)

// advisedLimit is the GOMEMLIMIT of the comment of table.Config.MaxBytes.
func advisedLimit(maxBytes int64) int64 { return 3*maxBytes + 256<<20 }

// promisedMemory is that of the same comment. With a limit, it is the memory of the container in docs/sizing.md.
func promisedMemory(maxBytes int64) int64 {
	if *hasLimit {
		return advisedLimit(maxBytes) * 5 / 4
	}
	return 5*maxBytes + 256<<20
}

// A process is a largeNode. Its sockets outlast it.
type process struct {
	settings
	t              *testing.T
	peers, control *net.TCPListener
	cmd            *exec.Cmd
	running        context.Context // it ends with the process, whose sockets would still take requests
	killed         []report        // the last one of each earlier process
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
	if *hasLimit {
		cmd.Env = append(cmd.Env, fmt.Sprint("GOMEMLIMIT=", advisedLimit(p.MaxBytes)))
	}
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
	running, end := context.WithCancelCause(context.Background())
	go func() { end(fmt.Errorf("the process has ended: %w", cmd.Wait())) }()
	p.cmd = cmd
	p.running = running
	p.t.Cleanup(p.kill)
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.running.Done()
}

// killAndRestart returns when the node is ready.
func (p *process) killAndRestart() {
	p.killed = append(p.killed, p.do("/"))
	p.kill()
	p.start(p.Voters...)
	p.do("/ready")
}

func (p *process) ask(path string) (r report, err error) {
	client := http.Client{Timeout: 30 * time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	request, err := http.NewRequestWithContext(p.running, http.MethodGet, "http://"+p.control.Addr().String()+path, nil)
	if err != nil {
		return r, err
	}
	response, err := client.Do(request)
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

// requireNoLostWrite stops the writers. All nodes must then have the same rows, and each acknowledged write once.
func requireNoLostWrite(t *testing.T, all []*process) (audited report) {
	var running, killed []report
	for _, p := range all {
		running = append(running, p.do("/hold"))
		killed = append(killed, p.killed...)
	}
	audited = all[0].do("/audit")
	for _, p := range all[1:] {
		r := p.do("/audit")
		require.Equal(t, audited.Checksum, r.Checksum, "the rows of %s", p.Name)
		require.Equal(t, audited.Counted, r.Counted, "the counters of %s", p.Name)
	}
	for _, r := range slices.Concat(running, killed) {
		require.GreaterOrEqual(t, audited.Counted[r.Writers], r.Writes-r.FailedWrites, "the writes of %s", r.Writers)
	}
	for _, r := range running { // a killed process may have written after its last report
		require.LessOrEqual(t, audited.Counted[r.Writers], r.Writes, "the writes of %s", r.Writers)
	}
	t.Logf("STEP no write is lost: %v", audited.Counted)
	return audited
}

// One member with a MaxBytes of 3 GiB holds 10 million rows, also after kills. It keeps its lease, no write fails, and it
// takes no more memory than promised. With fewer rows, MaxBytes is lower in proportion.
//
//	go -C verify test ./table -run LoneMember -large -v -timeout 1h
func TestLoneMemberWithMillionsOfRows(t *testing.T) {
	if !*large {
		t.Skip("needs -large")
	}
	p := newProcess(t, "a")
	p.Rows = *loneRows
	p.MaxBytes = int64(p.Rows) * (3 << 30) / 10_000_000
	p.start("a")
	p.do("/ready")
	step := func(name string, f func()) {
		began := time.Now()
		f()
		took, r, peak := time.Since(began), p.do("/ready"), p.peakMemory()
		assert.Equal(t, p.Rows, r.Stats.Rows["rows"], "%s: the rows", name)
		assert.False(t, r.HasLostLease, "%s: the lease is lost", name)
		assert.Zero(t, r.FailedWrites, "%s: the failed writes", name)
		assert.LessOrEqual(t, peak, promisedMemory(p.MaxBytes), "%s: the memory", name)
		logStep(t, name, took, peak, r.SlowestWrite)
	}
	step("fill", func() { p.do("/fill") })
	step("begin to write", p.work)
	step("snapshot", func() { p.do("/snapshot") })
	step("kill and restart", p.killAndRestart)
	step("write again", p.work)
	step("replace each row", func() { p.do("/fill") })
	var before report
	step("read all rows", func() { before = requireNoLostWrite(t, []*process{p}) })
	step("kill and restart", p.killAndRestart)
	step("read all rows", func() { require.Equal(t, before.Checksum, requireNoLostWrite(t, []*process{p}).Checksum) })
}

func logStep(t *testing.T, name string, took time.Duration, peak int64, slowest time.Duration) {
	t.Helper()
	t.Logf("STEP %-28s %6.1f s; so far %5d MiB at the peak, and %5.2f s for the slowest write", name, took.Seconds(), peak>>20, slowest.Seconds())
}

// Each node holds a lease and writes. No step may cause an election, a lost lease, or a failed or lost write, or take more
// memory than promised. A busy machine causes elections by itself, so run this on a quiet one, with room for four nodes:
//
//	go -C verify test ./table -run FullTable -large -large.mib 1024 -v -timeout 1h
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
		logStep(t, name, took, peak, slowest)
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
		p.killAndRestart()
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
	step("read all rows", func(*process, []*process) { requireNoLostWrite(t, all) })
}
