package main

import (
	"crypto/x509"
	"errors"
	"flag"
	"io"
	"log"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/pgserver"
	"github.com/parley-go/parley/examples/internal/process"
)

// The demo starts this program again, for each node.
func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
		return
	}
	stop, err := pgserver.Ensure()
	if errors.Is(err, pgserver.ErrNotInstalled) && os.Getenv("CI") == "" {
		stop = func() error { return nil }
	} else if err != nil {
		log.Fatal(err)
	}
	goleak.VerifyTestMain(m, goleak.Cleanup(func(status int) {
		if err := stop(); err != nil {
			log.Fatal(err)
		}
		os.Exit(status)
	}))
}

func needPostgres(t *testing.T) {
	if os.Getenv("PARLEY_POSTGRES") == "" {
		t.Skip(pgserver.ErrNotInstalled)
	}
}

func TestDemo(t *testing.T) {
	t.Parallel()
	require.NoError(t, runDemo(t.Context(), t.Output(), scenario{firstNodes: 1, addedNodes: 1, ttl: 2 * time.Second}))
}

func TestDemoOnPostgres(t *testing.T) {
	t.Parallel()
	neighbour := newTables(t)
	var out strings.Builder
	s := scenario{firstNodes: 1, addedNodes: 1, ttl: 2 * time.Second, onPostgres: true}
	require.NoError(t, runDemo(t.Context(), io.MultiWriter(&out, t.Output()), s))
	require.Equal(t, process.CanFreeze, strings.Contains(out.String(), "freeze"))

	name := regexp.MustCompile(`rooms_demo_\w+`).FindString(out.String())
	require.NotEmpty(t, name)
	left, err := neighbour.loads.Exec(t.Context(), `SELECT FROM pg_namespace WHERE nspname = $1`, name)
	require.NoError(t, err)
	require.Zero(t, left.RowsAffected(), "the demo has left its schema")
}

func TestArguments(t *testing.T) {
	require.ErrorIs(t, run(t.Context(), []string{"-h"}, io.Discard), flag.ErrHelp)
	err := run(t.Context(), []string{"two", "arguments"}, io.Discard)
	require.Equal(t, cli.ExitUsage, cli.Report(io.Discard, "rooms", err))
}

func TestWrongArgumentsOfCommandsAreNamed(t *testing.T) {
	t.Setenv("PARLEY_POSTGRES", "")
	const node = "node -leases a=127.0.0.1:1 "
	for _, c := range []struct{ name, args, want string }{
		{"no command", "", "The commands are"},
		{"no database", "tables", "set PARLEY_POSTGRES"},
		{"extra argument", "voter a", `unexpected argument "a"`},
		{"no voters", "node", "must be name=host:port"},
		{"voter without a name", "node -leases 127.0.0.1:1", "must be name=host:port"},
		{"no host", node + "-listen :7946", "-listen is"},
		{"any host", node + "-listen 0.0.0.0:7946", "-listen is"},
		{"any port", node + "-listen 127.0.0.1:0", "-listen is"},
		{"no certificates", node + "-listen 127.0.0.1:7946", "-certificates"},
	} {
		t.Run(c.name, func(t *testing.T) {
			require.ErrorContains(t, runCommand(t.Context(), strings.Fields(c.args)), c.want)
		})
	}
}

func TestOnlyAddressesMayUseTheSharedCertificate(t *testing.T) {
	shared := &x509.Certificate{DNSNames: []string{nodeCertificate}}
	voter := &x509.Certificate{DNSNames: []string{"a"}}
	require.NoError(t, verifyName("127.0.0.1:7946", shared))
	require.NoError(t, verifyName("a", voter))
	require.Error(t, verifyName("a", shared))
	require.Error(t, verifyName("b", voter))
	require.Error(t, verifyName("127.0.0.1:7946", voter))
}
