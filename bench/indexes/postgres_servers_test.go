package indexes

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// An installation runs the programs of PostgreSQL in a temporary folder.
type installation struct {
	programs, dir string
	owner         *syscall.Credential // nil for the current user
}

// startServers starts an empty primary and two standbys, and returns their URLs in that order.
func startServers(b *testing.B) (urls []string) {
	in := newInstallation(b)
	in.run(b, "initdb", "-D", "primary", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=trust", "--username=bench")
	urls = append(urls, in.start(b, "primary", "-c", "synchronous_standby_names=ANY 1 (*)"))
	for _, data := range []string{"standby1", "standby2"} {
		in.run(b, "pg_basebackup", "-D", data, "--no-sync", "--checkpoint=fast", "--write-recovery-conf", "--dbname="+urls[0])
		urls = append(urls, in.start(b, data))
	}
	return urls
}

func newInstallation(b *testing.B) installation {
	in := installation{programs: findPrograms(b)}
	var err error
	in.dir, err = os.MkdirTemp("", "postgres") // another user cannot enter b.TempDir
	require.NoError(b, err)
	b.Cleanup(func() { assert.NoError(b, os.RemoveAll(in.dir)) })
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		in.owner = &syscall.Credential{Uid: nobody, Gid: nobody}
		require.NoError(b, os.Chown(in.dir, nobody, nobody))
	}
	return in
}

// findPrograms returns the folder of the server's programs, which Debian keeps out of PATH.
func findPrograms(b *testing.B) string {
	if path, err := exec.LookPath("initdb"); err == nil {
		path, err = filepath.EvalSymlinks(path)
		require.NoError(b, err)
		return filepath.Dir(path)
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	require.NoError(b, err)
	require.NotEmpty(b, found, "this section needs PostgreSQL, but initdb was not found")
	return filepath.Dir(found[len(found)-1])
}

func (in installation) command(name string, args ...string) *exec.Cmd {
	cmd := exec.Command(filepath.Join(in.programs, name), args...)
	cmd.Dir = in.dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: in.owner}
	return cmd
}

func (in installation) run(b *testing.B, name string, args ...string) {
	output, err := in.command(name, args...).CombinedOutput()
	require.NoError(b, err, "%s: %s", name, output)
}

// start starts the server of a folder, and returns its URL once it answers.
func (in installation) start(b *testing.B, data string, settings ...string) (url string) {
	free := listen(b)
	port := strconv.Itoa(free.Addr().(*net.TCPAddr).Port)
	require.NoError(b, free.Close())
	cmd := in.command("postgres", "-D", data, "-h", "127.0.0.1", "-p", port, "-k", "", "-c", "shared_buffers=512MB")
	cmd.Args = append(cmd.Args, settings...)
	var log bytes.Buffer
	cmd.Stderr = &log
	require.NoError(b, cmd.Start())
	b.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGQUIT)
		assert.NoError(b, cmd.Wait(), "%s", &log)
	})
	url = fmt.Sprintf("postgres://bench@127.0.0.1:%s/postgres?sslmode=disable", port)
	await(b, url, "SELECT true")
	return url
}

// await repeats a query until it returns true.
func await(b *testing.B, url, query string) {
	require.EventuallyWithT(b, func(c *assert.CollectT) {
		conn, err := pgx.Connect(b.Context(), url)
		require.NoError(c, err)
		defer conn.Close(b.Context())
		var done bool
		require.NoError(c, conn.QueryRow(b.Context(), query).Scan(&done))
		require.True(c, done, query)
	}, time.Minute, 50*time.Millisecond)
}
