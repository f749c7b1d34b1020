//go:build linux

package start

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var (
	codeBlock      = regexp.MustCompile("(?s)(.*?)```(go|sh)\n(.*?)```")
	placeInFile    = regexp.MustCompile("above `([^`]+)`:\n\n$")
	curlWithOutput = regexp.MustCompile(`(?m)^(curl .*) # (.*)$`)
)

// The tutorial goes on in the directory that the README has left, with its data.
func TestReadmeAndGettingStarted(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		require.Empty(t, os.Getenv("CI"), "CI must install curl")
		t.Skip("curl is not installed")
	}
	_, readme, _ := strings.Cut(readPage(t, "README.md"), "## Replicate a table")
	readme, _, _ = strings.Cut(readme, "\n## ")
	tutorial := readPage(t, "docs/getting-started.md")
	dir := folderBesideClone(t)
	files := map[string]string{}

	first := scriptOf(t, readme, files)
	require.Regexp(t, "^The new cluster starts.*\n1\n2\n$", runNodes(t, dir, first))

	nodes, tests, _ := strings.Cut(tutorial, "## Test it under faults")
	nodesScript := scriptOf(t, nodes, files)

	t.Run("the nodes of the tutorial", func(t *testing.T) {
		t.Parallel() // they mostly wait
		runNodes(t, dir, nodesScript)
	})

	module := folderBesideClone(t)
	output, err := shell(t, dir, "cp go.mod go.sum likes '"+module+"'")
	require.NoError(t, err, output)

	t.Run("the tests of the tutorial", func(t *testing.T) {
		t.Parallel()
		for name, code := range files {
			require.NoError(t, os.WriteFile(filepath.Join(module, name), []byte(code), 0o600))
		}
		// The test over TCP can log a connection that was still being opened at its end.
		require.Regexp(t, `^(.* WARN tcp: .*\n)*PASS\nok .*\n$`, runNodes(t, module, scriptOf(t, tests, files)))

		const right, wrong = "votes.Get", "votes.Local().Get"
		require.Contains(t, tests, "replace `"+right+"` with `"+wrong+"`")
		mistake := strings.Replace(files["like_test.go"], right, wrong, 1)
		require.NoError(t, os.WriteFile(filepath.Join(module, "like_test.go"), []byte(mistake), 0o600))
		output, err := shell(t, module, "go test -ldflags=-w -run Faults")
		require.Error(t, err, output)
		require.Contains(t, output, "which was acknowledged before")
		require.Contains(t, output, "SIM_SEED=")
	})

	t.Run("the count does not begin again without the volumes", func(t *testing.T) {
		t.Parallel()
		start := regexp.MustCompile(`(?ms)^for i in .*?^done\n`).FindString(first)
		const awaitCause = "until curl -s 127.0.0.1:8081/readyz | grep -q 'mount its volumes.*-init-cluster'; do sleep 0.2; done\n"
		const like = "curl -s -X POST 127.0.0.1:8081/home; kill %1 %2 %3\n"
		onOtherPorts := strings.ReplaceAll(start+awaitCause+like, ".1:", ".1:1")
		require.NotRegexp(t, `^\d`, runNodes(t, module, onOtherPorts))
	})
}

func readPage(t *testing.T, path string) string {
	page, err := os.ReadFile(filepath.Join("../..", path))
	require.NoError(t, err)
	return string(page)
}

// scriptOf returns a script that does what a page says, and fails if a curl prints something other than its
// comment. It records the Go files, so that a later block or page can add lines to them.
func scriptOf(t *testing.T, page string, files map[string]string) string {
	var script strings.Builder
	for _, block := range codeBlock.FindAllStringSubmatch(page, -1) {
		text, language, code := block[1], block[2], block[3]
		if language == "sh" {
			script.WriteString(curlWithOutput.ReplaceAllString(code, `got=$$($1); echo "$$got"; test "$$got" = '$2'`))
			continue
		}
		names := fileName.FindAllStringSubmatch(text, -1)
		require.NotEmpty(t, names, "the text before this code names no file:\n%s", code)
		name := names[len(names)-1][1]
		if place := placeInFile.FindStringSubmatch(text); place != nil {
			require.Equal(t, 1, strings.Count(files[name], place[1]), "%q in %s", place[1], name)
			code = strings.Replace(files[name], place[1], code+place[1], 1)
		}
		files[name] = code
		fmt.Fprintf(&script, "cat >%s <<'EOF'\n%sEOF\n", name, code)
	}
	return script.String()
}

// runNodes returns the output of a script, when the nodes that it has started have ended too.
func runNodes(t *testing.T, dir, script string) string {
	// With a loopback address of its own, the test can keep the ports of the page.
	host := fmt.Sprintf("127.%d.%d.2", 1+os.Getpid()/256%250, os.Getpid()%256)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", strings.ReplaceAll(script, "127.0.0.1", host)+"wait")
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, &stdout, &stderr, time.Second
	linkQuickly := "GOFLAGS=" + os.Getenv("GOFLAGS") + " -ldflags=-w"
	cmd.Env = append(os.Environ(), "no_proxy="+host, linkQuickly)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	if err := cmd.Wait(); err != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the nodes that the script has left
		t.Fatalf("%v\n%s%s", err, &stdout, &stderr)
	}
	t.Logf("%s%s", &stdout, &stderr)
	return stdout.String()
}
