// Package start follows docs/getting-started.md as a reader does: it saves the code of the page
// in a new module, and runs the commands of the page. It also builds the examples that users are
// told to copy.
package start

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var (
	codeBlock = regexp.MustCompile("(?s)(.*?)```(go|sh)\n(.*?)```")
	fileName  = regexp.MustCompile("`(\\w+\\.go)`")
	startLine = regexp.MustCompile(`(?m)^\t\./hello (.*)$`)
	logRecord = regexp.MustCompile(`^[0-9/]+ [0-9:]+ (INFO|WARN) `)
)

func TestGettingStarted(t *testing.T) {
	page, err := os.ReadFile("../../docs/getting-started.md")
	require.NoError(t, err)
	top := folderWithClone(t)

	dir, printed, last := top, "", ""
	for _, block := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		text, language, code := block[1], block[2], block[3]
		if language == "go" {
			names := fileName.FindAllStringSubmatch(text, -1)
			require.NotEmpty(t, names, "the text before this code names no file:\n%s", code)
			require.NoError(t, os.WriteFile(filepath.Join(dir, names[len(names)-1][1]), []byte(code), 0o600))
			continue
		}
		output, err := shell(t, dir, code)
		require.NoError(t, err, "%s\n%s", code, output)
		dir, printed, last = filepath.Join(top, "hello"), printed+output, output
	}
	require.Contains(t, printed, "c reads green\n")
	require.Contains(t, printed, "PASS\n")
	require.Regexp(t, `^PASS\nok .*\n$`, last, "a test that passes prints no log")

	t.Run("three terminals", func(t *testing.T) { runInTerminals(t, dir, withFreePorts(t, string(page))) })

	t.Run("a node says why it waits", func(t *testing.T) {
		arguments := startLine.FindStringSubmatch(withFreePorts(t, string(page)))[1]
		alone := open(t, dir, arguments)
		require.Contains(t, alone.readLine(), "waiting")
		require.Contains(t, alone.readLine(), "connection refused")
	})

	t.Run("the test finds the mistake", func(t *testing.T) {
		const right, wrong = "n.store.Get(ctx, key)", "n.store.Get(ctx, key, quorum.Read{R: 1})"
		require.Contains(t, string(page), wrong)
		file := filepath.Join(dir, "node.go")
		code, err := os.ReadFile(file)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(file, []byte(strings.Replace(string(code), right, wrong, 1)), 0o600))
		output, err := shell(t, dir, "go test")
		require.Error(t, err)
		require.Contains(t, output, `a is cut off, but reads "green"`)
		require.Contains(t, output, "SIM_SEED=")
		require.Contains(t, output, "gossip: member joined", "a test that fails prints the log")
	})
}

// folderWithClone returns a new folder that has this repository under the name parley.
func folderWithClone(t *testing.T) string {
	clone, err := filepath.Abs("../..")
	require.NoError(t, err)
	top := t.TempDir()
	require.NoError(t, os.Symlink(clone, filepath.Join(top, "parley")))
	return top
}

func shell(t *testing.T, dir, script string) (string, error) {
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// withFreePorts replaces the addresses in the page with some that no other program uses. This
// process has a loopback address of its own, so that nothing takes a port while its node is stopped.
func withFreePorts(t *testing.T, page string) string {
	host := fmt.Sprintf("127.%d.%d.1", 1+os.Getpid()/256%250, os.Getpid()%256)
	for port := 7001; port <= 7003; port++ {
		l, err := net.Listen("tcp", host+":0")
		require.NoError(t, err)
		defer l.Close()
		page = strings.ReplaceAll(page, fmt.Sprint("127.0.0.1:", port), l.Addr().String())
	}
	return page
}

func runInTerminals(t *testing.T, dir, page string) {
	lines := startLine.FindAllStringSubmatch(page, -1)
	require.Len(t, lines, 3)
	a, b, c := open(t, dir, lines[0][1]), open(t, dir, lines[1][1]), open(t, dir, lines[2][1])
	for _, n := range []*terminal{a, b, c} {
		n.awaitReady()
	}
	require.Contains(t, a.enter("color=green"), "color is green")
	a.stop()
	require.Contains(t, c.enter("color"), "color is green")

	a = open(t, dir, lines[0][1])
	a.awaitReady()
	require.Contains(t, a.enter("color"), "color is green")
}

// A terminal runs one node of the page.
type terminal struct {
	t      *testing.T
	input  io.Writer
	output *bufio.Scanner
	stop   func()
}

func open(t *testing.T, dir, arguments string) *terminal {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	cmd := exec.CommandContext(ctx, filepath.Join(dir, "hello"), strings.Fields(arguments)...)
	cmd.Dir = dir
	stop := func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}
	t.Cleanup(stop)
	input, err := cmd.StdinPipe()
	require.NoError(t, err)
	output, err := cmd.StdoutPipe()
	require.NoError(t, err)
	cmd.Stderr = cmd.Stdout
	require.NoError(t, cmd.Start())
	return &terminal{t, input, bufio.NewScanner(output), stop}
}

// readLine passes over what the protocols log, unless that is an error.
func (n *terminal) readLine() string {
	for {
		require.True(n.t, n.output.Scan(), "the program has ended: %v", n.output.Err())
		line := n.output.Text()
		require.NotContains(n.t, line, `address=""`)
		if !logRecord.MatchString(line) {
			return line
		}
		n.t.Log(line)
	}
}

func (n *terminal) awaitReady() {
	require.Contains(n.t, n.readLine(), "waiting")
	for {
		line := n.readLine()
		if strings.HasPrefix(line, "ready") {
			return
		}
		n.t.Log(line)
	}
}

func (n *terminal) enter(line string) (answer string) {
	_, err := fmt.Fprintln(n.input, line)
	require.NoError(n.t, err)
	return n.readLine()
}
