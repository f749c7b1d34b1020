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

func TestReplicatedProgramOfTheReadmeCountsWithOneNodeDown(t *testing.T) {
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

	// With a loopback address of its own, the test can keep the ports of the page.
	host := fmt.Sprintf("127.%d.%d.2", 1+os.Getpid()/256%250, os.Getpid()%256)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-ec", strings.ReplaceAll(string(blocks[2]), "127.0.0.1", host)+"wait")
	var stdout, stderr strings.Builder
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = dir, &stdout, &stderr, time.Second
	cmd.Env, cmd.SysProcAttr = append(os.Environ(), "no_proxy="+host), &syscall.SysProcAttr{Setpgid: true}
	require.NoError(t, cmd.Start())
	if err := cmd.Wait(); err != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the nodes that the script has left
		t.Fatalf("%v\n%s%s", err, &stdout, &stderr)
	}
	require.Equal(t, "1\n2\n", stdout.String(), stderr.String())
}
