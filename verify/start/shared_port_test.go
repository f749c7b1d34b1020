//go:build linux

package start

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// This test follows the example "SharedPort" of server.Config. Clients and nodes know only the
// addresses of nginx.
func TestSharedPortRestartsBehindNginx(t *testing.T) {
	nginx, dir := findNginx(t), buildSharedPortExample(t)
	names := []string{"a", "b", "c"}
	const threeAddresses = "127.0.0.1:7001 127.0.0.1:7002 127.0.0.1:7003"
	public := strings.Fields(withFreePorts(t, threeAddresses))
	var private []string
	for _, addr := range public {
		private = append(private, strings.Replace(addr, ".1:", ".2:", 1))
	}
	writeNginxConfig(t, dir, public, private)
	startProcess(t, dir, nginx, "-p", dir, "-c", "nginx.conf")

	stops := make([]func(), len(names))
	startNode := func(i int) {
		stops[i] = startProcess(t, dir, "./counter", "-name", names[i], "-dir", names[i], "-certificates", "certs",
			"-listen", private[i], "-advertise", public[i], "-seeds", strings.Join(public, ","), "-voters", strings.Join(names, ","))
	}
	for i := range names {
		startNode(i)
	}
	output, err := shell(t, dir, "./counter -init-cluster a")
	require.NoError(t, err, output)
	waitUntilReady(t, public)

	var count atomic.Int64
	for i := range names {
		countDuring(t, public[(i+1)%len(names)], &count, func() {
			stops[i]()
			startNode(i)
			waitUntilReady(t, public)
		})
	}
	t.Logf("%d commands", count.Load())
}

func findNginx(t *testing.T) string {
	for _, name := range []string{"nginx", "/usr/sbin/nginx"} {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	require.Empty(t, os.Getenv("CI"), "CI must install nginx")
	t.Skip("nginx is not installed")
	return ""
}

// buildSharedPortExample returns a folder with the program counter and its certificates.
func buildSharedPortExample(t *testing.T) string {
	dir := folderBesideClone(t)
	toProgram := strings.NewReplacer("package server_test", "package main", "ExampleConfig_sharedPort", "main")
	for from, to := range map[string]string{"example_shared_port_test.go": "main.go", "example_test.go": "counter.go"} {
		code, err := os.ReadFile(filepath.Join("../../server", from))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(filepath.Join(dir, to), []byte(toProgram.Replace(string(code))), 0o600))
	}
	output, err := shell(t, dir, `
		go mod init example.com/counter
		go mod edit -replace github.com/parley-go/parley=../parley
		go mod tidy
		go build
		go -C ../parley/cmd/parley run . certs -dir "$PWD/certs" a b c`)
	require.NoError(t, err, output)
	return dir
}

// writeNginxConfig repeats the block of the example for each node, and keeps all files of nginx in dir.
func writeNginxConfig(t *testing.T, dir string, public, private []string) {
	example, err := os.ReadFile("../../server/example_shared_port_test.go")
	require.NoError(t, err)
	block := strings.ReplaceAll(regexp.MustCompile(`(?m)(^//\t.*\n)+`).FindString(string(example)), "//\t", "")
	const publicInExample, privateInExample = "10.0.0.1:80", "127.0.0.1:8080"
	require.Contains(t, block, publicInExample)
	require.Contains(t, block, privateInExample)

	lines := []string{"daemon off; master_process off; pid nginx.pid; error_log stderr crit; events {}", "http { access_log off;"}
	for _, module := range []string{"client_body", "proxy", "fastcgi", "uwsgi", "scgi"} {
		lines = append(lines, module+"_temp_path temp;")
	}
	for i := range public {
		lines = append(lines, strings.NewReplacer(publicInExample, public[i], privateInExample, private[i]).Replace(block))
	}
	require.NoError(t, os.WriteFile(filepath.Join(dir, "nginx.conf"), []byte(strings.Join(lines, "\n")+"}"), 0o600))
}

// startProcess runs a program until stop is called or the test ends. It must exit cleanly after SIGTERM.
func startProcess(t *testing.T, dir, program string, args ...string) (stop func()) {
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	require.NoError(t, cmd.Start())
	stop = sync.OnceFunc(func() {
		defer time.AfterFunc(time.Minute, func() { cmd.Process.Kill() }).Stop()
		assert.NoError(t, cmd.Process.Signal(syscall.SIGTERM), program)
		assert.NoError(t, cmd.Wait(), program)
	})
	t.Cleanup(stop)
	return stop
}

func waitUntilReady(t *testing.T, addresses []string) {
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		for _, addr := range addresses {
			_, err := fetch(http.MethodGet, addr, "/readyz")
			require.NoError(t, err)
		}
	}, time.Minute, 50*time.Millisecond)
}

// countDuring sends commands to addr while f runs, and one afterwards. Each must be applied once.
func countDuring(t *testing.T, addr string, count *atomic.Int64, f func()) {
	increment := func() bool {
		got, err := fetch(http.MethodPost, addr, "/count")
		return assert.NoError(t, err) && assert.Equal(t, strconv.FormatInt(count.Add(1), 10), got)
	}
	var load sync.WaitGroup
	defer load.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	load.Go(func() {
		for ctx.Err() == nil {
			if !increment() {
				return
			}
		}
		increment()
	})
	f()
}

func fetch(method, addr, path string) (string, error) {
	request, err := http.NewRequest(method, "http://"+addr+path, nil)
	if err != nil {
		return "", err
	}
	client := http.Client{Timeout: 30 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s: %s", addr, response.Status, body)
	}
	return string(body), err
}
