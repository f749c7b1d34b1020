//go:build unix

package pgtest

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A Server is a PostgreSQL server that listens only on a Unix socket.
type Server struct {
	// URL is for pgx and lib/pq. It stays the same after a restart and after a failover. Add a
	// parameter with "&name=value".
	URL string

	programs string
	dir      string // of the socket and the log
	data     string
	owner    *syscall.Credential
	process  *exec.Cmd // nil while the server is down
	frozen   []int     // the IDs of the processes that Freeze has stopped
}

// Start starts an empty server, which ends with the test. If PostgreSQL is not installed, Start
// skips the test, or fails it if the variable CI is set.
func Start(t testing.TB) *Server {
	s := newServer(t)
	s.run(t, "initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=test")
	s.Resume(t)
	return s
}

func newServer(t testing.TB) *Server {
	programs := findPrograms(t)
	// The path of a socket must be short, and another user must be able to reach it.
	dir, err := os.MkdirTemp("/tmp", "postgres")
	require.NoError(t, err)
	s := &Server{
		URL:      "postgres:///postgres?user=test&sslmode=disable&port=5432&host=" + dir,
		programs: programs,
		dir:      dir,
		data:     filepath.Join(dir, "data"),
		owner:    serverUser(t, dir),
	}
	t.Cleanup(func() {
		s.Crash(t)
		if log, err := os.ReadFile(filepath.Join(dir, "log")); err == nil && t.Failed() {
			t.Logf("the log of PostgreSQL ends with:\n%s", log[max(0, len(log)-2000):])
		}
		assert.NoError(t, os.RemoveAll(dir))
	})
	return s
}

// findPrograms returns the folder of the server's programs, which Debian keeps out of PATH.
func findPrograms(t testing.TB) string {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path) // PATH may have links to only some of the programs
		require.NoError(t, err)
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
func serverUser(t testing.TB, dir string) *syscall.Credential {
	if os.Geteuid() != 0 {
		return nil
	}
	const nobody = 65534
	require.NoError(t, os.Chown(dir, nobody, nobody))
	return &syscall.Credential{Uid: nobody, Gid: nobody}
}

func (s *Server) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(s.programs, name), append(args, "-D", s.data)...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: s.owner}
	return cmd
}

func (s *Server) run(t testing.TB, name string, args ...string) {
	output, err := s.command(name, args...).CombinedOutput()
	require.NoError(t, err, "%s: %s", name, output)
}

// Socket returns the path of the server's socket.
func (s *Server) Socket() string { return filepath.Join(s.dir, ".s.PGSQL.5432") }

// NewSchema creates an empty schema and returns a URL that uses it, so that tests can share a server.
func (s *Server) NewSchema(t testing.TB) string {
	name := "test_" + strings.ToLower(rand.Text())
	Exec(t, s.URL, "CREATE SCHEMA "+name)
	return s.URL + "&search_path=" + name
}

// Crash ends the server without a checkpoint. It does nothing if the server is down.
func (s *Server) Crash(t testing.TB) { s.stop(t, syscall.SIGQUIT) }

func (s *Server) stop(t testing.TB, signal syscall.Signal) {
	if s.process == nil {
		return
	}
	assert.NoError(t, s.process.Process.Signal(signal))
	s.Thaw()
	assert.NoError(t, s.process.Wait())
	s.process = nil
}

// Resume starts a server that is down, and waits until it answers.
func (s *Server) Resume(t testing.TB) {
	log, err := os.OpenFile(filepath.Join(s.dir, "log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	require.NoError(t, err)
	defer func() { _ = log.Close() }()
	process := s.command("postgres", "-F", "-h", "", "-k", s.dir, "-p", "5432")
	process.Stderr = log
	require.NoError(t, process.Start())
	s.process = process
	Await(t, s.URL, "SELECT true")
}

// Restart is Crash followed by Resume.
func (s *Server) Restart(t testing.TB) {
	s.Crash(t)
	s.Resume(t)
}

// Exec runs statements on a new connection.
func Exec(t testing.TB, url, statements string, args ...any) {
	t.Helper()
	conn, err := pgx.Connect(t.Context(), url)
	require.NoError(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	_, err = conn.Exec(t.Context(), statements, args...)
	require.NoError(t, err)
}

// Value runs a query that returns one value on a new connection.
func Value[T any](t testing.TB, url, query string, args ...any) T {
	t.Helper()
	value, err := ask[T](t.Context(), url, query, args)
	require.NoError(t, err)
	return value
}

// Await repeats a query until it returns true, for at most a minute.
func Await(t testing.TB, url, query string, args ...any) {
	t.Helper()
	require.EventuallyWithT(t, func(c *assert.CollectT) {
		done, err := ask[bool](t.Context(), url, query, args)
		require.NoError(c, err)
		require.True(c, done, query)
	}, time.Minute, 50*time.Millisecond)
}

func ask[T any](ctx context.Context, url, query string, args []any) (value T, err error) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return value, err
	}
	defer func() { _ = conn.Close(ctx) }()
	err = conn.QueryRow(ctx, query, args...).Scan(&value)
	return value, err
}
