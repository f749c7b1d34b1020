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

func TestReplicatedProgramOfTheReadmeCountsAndNeverBeginsAgain(t *testing.T) {
	if _, err := exec.LookPath("curl"); err != nil {
		require.Empty(t, os.Getenv("CI"), "CI must install curl")
		t.Skip("curl is not installed")
	}
	page, err := os.ReadFile("../../README.md")
	require.NoError(t, err)
	blocks := regexp.MustCompile("(?s)## Replicate.*?```go\n(package main.*?)```.*?```sh\n(.*?)```").FindSubmatch(page)
	require.NotNil(t, blocks)
	dir := folderBesideClone(t)
	require.NoError(t, os.WriteFile(filepath.Join(dir, "main.go"), blocks[1], 0o600))
	output, err := shell(t, dir, "go mod init example.com/likes; go mod edit -replace github.com/parley-go/parley=../parley; go mod tidy")
	require.NoError(t, err, output)

	script := string(blocks[2])
	require.Regexp(t, "^The new cluster starts.*\n1\n2\n$", runNodes(t, dir, script))

	start, _, found := strings.Cut(strings.TrimPrefix(script, "go build -o likes .\n"), "./likes -init-cluster")
	require.True(t, found)
	const awaitCause = "until curl -s 127.0.0.1:8081/readyz | grep -q 'mount its volumes.*-init-cluster'; do sleep 0.2; done\n"
	const like = "curl -s -X POST 127.0.0.1:8081/home; kill %1 %2 %3\n"
	require.NotRegexp(t, `^\d`, runNodes(t, dir, "mv data unmounted\n"+start+awaitCause+like), "without the volumes")

	const awaitReady = "until curl -fs 127.0.0.1:8081/readyz >/dev/null; do sleep 0.2; done\n"
	require.Equal(t, "3\n", runNodes(t, dir, "rm -r data; mv unmounted data\n"+start+awaitReady+like))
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
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), "no_proxy="+host), &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	if err := cmd.Wait(); err != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the nodes that the script has left
		t.Fatalf("%v\n%s%s", err, &stdout, &stderr)
	}
	t.Logf("%s%s", &stdout, &stderr)
	return stdout.String()
}
