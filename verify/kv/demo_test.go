package kv

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDemo(t *testing.T) {
	for _, mode := range []string{"ap", "cp"} {
		t.Run(mode, func(t *testing.T) {
			dir := t.TempDir()
			var flags []string
			if mode == "cp" {
				flags = []string{"-history", filepath.Join(t.TempDir(), "history")}
				defer requireHistory(t, flags[1])
			}
			demo := startDemo(t, dir, mode, flags...)
			output := demo.readAll()
			require.NoError(t, demo.cmd.Wait(), "%s", output)
			require.Contains(t, output, "VERDICT: nothing that was acknowledged is lost.")
			require.Less(t, time.Since(demo.started), 30*time.Second)
			requireServersEnded(t, output)
			requireEmptyDir(t, dir)
		})
	}
}

func requireHistory(t *testing.T, path string) {
	history, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, incr := range []string{"true", "false"} {
		require.Regexp(t, `(?m)^{"client":\d,"key":"counter","incr":`+incr+`,"answered":true,"number":\d+,"begun":\d+,"ended":\d+}$`, string(history))
	}
}

// If the demo is stopped by a signal, its servers end, too. It also deletes its files,
// unless the signal is SIGKILL.
func TestDemoStopsItsServers(t *testing.T) {
	for _, test := range []struct {
		mode   string
		signal syscall.Signal
	}{
		{"ap", syscall.SIGINT},
		{"ap", syscall.SIGTERM},
		{"ap", syscall.SIGKILL},
		{"cp", syscall.SIGTERM},
		{"cp", syscall.SIGKILL},
	} {
		dir := t.TempDir()
		demo := startDemo(t, dir, test.mode)
		output := ""
		for len(serverPIDs(output)) < 3 && demo.lines.Scan() {
			output += demo.lines.Text() + "\n"
		}
		require.NoError(t, demo.cmd.Process.Signal(test.signal))
		output += demo.readAll()
		require.Error(t, demo.cmd.Wait(), "the demo succeeds after %v:\n%s", test.signal, output)
		require.NotContains(t, output, "VERDICT: nothing")
		requireServersEnded(t, output)
		if test.signal != syscall.SIGKILL {
			requireEmptyDir(t, dir)
		}
	}
}

type runningDemo struct {
	cmd     *exec.Cmd
	lines   *bufio.Scanner // of its output
	started time.Time
}

// startDemo runs kv demo. The demo creates its temporary files in dir.
func startDemo(t *testing.T, dir, mode string, flags ...string) *runningDemo {
	t.Helper()
	cmd := exec.Command(kvBinary, append([]string{"demo", "-mode", mode}, flags...)...)
	cmd.Env = append(os.Environ(), "TMPDIR="+dir)
	out, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr = os.Stderr
	require.NoError(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() }) // in case the test fails before the demo has ended
	return &runningDemo{cmd, bufio.NewScanner(out), time.Now()}
}

// readAll returns the rest of the output, when the demo has ended.
func (d *runningDemo) readAll() string {
	var output strings.Builder
	for d.lines.Scan() {
		output.WriteString(d.lines.Text() + "\n")
	}
	return output.String()
}

// serverPIDs returns the process IDs of the servers, which the demo prints.
func serverPIDs(output string) (pids []int) {
	for _, m := range regexp.MustCompile(`server [abc], process (\d+)`).FindAllStringSubmatch(output, -1) {
		if pid, err := strconv.Atoi(m[1]); err == nil {
			pids = append(pids, pid)
		}
	}
	return pids
}

// requireServersEnded requires that the demo has started three servers, and that their
// processes have ended.
func requireServersEnded(t *testing.T, output string) {
	t.Helper()
	pids := serverPIDs(output)
	require.Len(t, pids, 3)
	for _, pid := range pids {
		require.Eventually(t, func() bool {
			// A zombie has no executable, and another program may have the same ID by now.
			name, err := os.Readlink("/proc/" + strconv.Itoa(pid) + "/exe")
			return err != nil || name != kvBinary
		}, waitTimeout, 5*time.Millisecond, "server process %d still runs after the demo", pid)
	}
}

func requireEmptyDir(t *testing.T, dir string) {
	t.Helper()
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	require.NoError(t, err)
	require.Empty(t, files)
}
