package kv

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// The two common clients for Node.js, with their defaults.
func TestNodeClients(t *testing.T) {
	dir := t.TempDir()
	install := exec.CommandContext(t.Context(), "npm", "install", "--prefix", dir, "--no-audit", "--no-fund", "--ignore-scripts", "--fetch-retries=5", "redis@6.4", "ioredis@6.2")
	out, err := install.CombinedOutput()
	require.NoError(t, err, "install Node.js and npm: %s", out)
	t.Logf("%s", out)
	script, err := filepath.Abs("testdata/client.mjs")
	require.NoError(t, err)
	for _, library := range []string{"redis", "ioredis"} {
		t.Run(library, func(t *testing.T) {
			testWhileServersFail(t, programRun(dir, "node", script, library))
		})
	}
}

// The Python client of Debian (package python3-redis), with its defaults. It also sends two
// thousand commands at once.
func TestPythonClient(t *testing.T) {
	testWhileServersFail(t, programRun(".", "/usr/bin/python3", "testdata/pipeline.py"))
}

// programRun runs a client in a process of its own. The program gets the port and the mode
// as its last arguments, and prints a line for each success.
func programRun(dir, program string, args ...string) clientRun {
	return func(ctx context.Context, address, mode string, done func()) error {
		_, port, err := net.SplitHostPort(address)
		if err != nil {
			return err
		}
		var stderr bytes.Buffer
		cmd := exec.CommandContext(ctx, program, append(args, port, mode)...)
		cmd.Dir, cmd.Stderr = dir, &stderr
		stdout, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		for lines := bufio.NewScanner(stdout); lines.Scan(); {
			done()
		}
		err = cmd.Wait()
		if ctx.Err() != nil { // the test has killed the process
			return nil
		}
		return fmt.Errorf("%w: %s", err, stderr.Bytes())
	}
}
