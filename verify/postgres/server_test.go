//go:build unix

package postgres

import (
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// findPrograms returns the folder of the server's programs, which Debian keeps out of PATH.
func findPrograms(t *testing.T) string {
	if path, err := exec.LookPath("initdb"); err == nil {
		return filepath.Dir(path)
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	require.NoError(t, err)
	if len(found) == 0 {
		require.Empty(t, os.Getenv("CI"), "CI must install PostgreSQL: initdb was not found")
		t.Skip("PostgreSQL is not installed: initdb was not found")
	}
	return filepath.Dir(found[len(found)-1])
}

// serverUser gives dir to the user that runs the server, because PostgreSQL refuses to run as
// root. It returns nil for the current user.
func serverUser(t *testing.T, dir string) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	const nobody = 65534
	require.NoError(t, os.Chown(dir, nobody, nobody))
	return &syscall.Credential{Uid: nobody, Gid: nobody}
}

// startServer starts a server that listens only on a Unix socket, and returns how to connect.
func startServer(t *testing.T) string {
	programs := findPrograms(t)
	// The path of a socket must be short, and another user must be able to reach it.
	dir, err := os.MkdirTemp("/tmp", "postgres")
	require.NoError(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	owner := serverUser(t, dir)
	command := func(name string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(programs, name), append(args, "-D", "data")...)
		cmd.Dir, cmd.Stderr, cmd.SysProcAttr = dir, t.Output(), &syscall.SysProcAttr{Credential: owner}
		return cmd
	}
	require.NoError(t, command("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=test").Run())
	server := command("postgres", "-F", "-h", "", "-k", dir, "-p", "5432")
	require.NoError(t, server.Start())
	t.Cleanup(func() {
		assert.NoError(t, server.Process.Signal(os.Interrupt))
		assert.NoError(t, server.Wait())
	})

	address := "user=test dbname=postgres port=5432 host=" + dir
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		conn, err := pgx.Connect(t.Context(), address)
		require.NoError(c, err)
		conn.Close(t.Context())
	}, time.Minute, 20*time.Millisecond)
	return address
}
