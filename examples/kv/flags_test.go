package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/examples/internal/cli"
)

const somePeers = "a=127.0.0.1:7001,b=127.0.0.1:7002,c=[::1]:7003"

func exitStatus(t *testing.T, args []string, stdout, stderr io.Writer) int {
	return cli.Report(stderr, "kv", run(t.Context(), args, strings.NewReader(""), stdout, stderr))
}

func TestServeFlags(t *testing.T) {
	c, err := parseServeFlags([]string{"-name", "b", "-peers", somePeers, "-certs", "dir", "-replicas", "2", "-timeout", "500ms"}, nil)
	require.NoError(t, err)
	require.Equal(t, "b", c.name)
	require.Equal(t, []string{"a", "b", "c"}, c.peers.names())
	require.Equal(t, "[::1]:7003", c.peers.address("c"))
	require.Equal(t, somePeers, c.peers.String())
	require.Equal(t, 2, c.replicas)
	require.Equal(t, "127.0.0.1:6379", c.listen)
}

func TestServeFlagsOfRaft(t *testing.T) {
	c, err := parseServeFlags([]string{"-name", "b", "-peers", somePeers, "-insecure", "-mode", "cp", "-data", "dir", "-reads", "lease", "-election", "2s"}, nil)
	require.NoError(t, err)
	config := c.nodeConfig(nil, nil)
	require.Equal(t, &raftConfig{dir: "dir", leases: true, heartbeat: 100 * time.Millisecond, election: 2 * time.Second, snapshot: 100_000}, config.raft)

	c, err = parseServeFlags([]string{"-name", "b", "-peers", somePeers, "-insecure"}, nil)
	require.NoError(t, err)
	require.Nil(t, c.nodeConfig(nil, nil).raft)
}

func TestWrongArguments(t *testing.T) {
	for _, c := range []struct {
		args string
		want string
	}{
		{"", "kv help"},
		{"sevre", `no command "sevre"`},
		{"serve", "-name, -address and -seeds, for example"},
		{"serve -name b -insecure -address h:2 -nodes a,b", "-seeds, for example"},
		{"serve -name b -insecure -address 0.0.0.0:2 -seeds a=h:1 -nodes a,b", "that the other nodes can reach"},
		{"serve -name c -insecure -address h:2 -seeds a=h:1 -nodes a,b -mode cp -data x", `-nodes must contain -name, "c"`},
		{"serve -name d -insecure -peers " + somePeers, `an entry for -name, "d"`},
		{"serve -name a -peers " + somePeers, "needs -certs FOLDER (see kv certify), or -insecure"},
		{"serve -name a -insecure -certs dir -peers " + somePeers, "exclude each other"},
		{"serve -name a -insecure -peers a", `"a" is not name=host:port`},
		{"serve -name a -insecure -peers a=1", "address of node"},
		{"serve -name a -insecure -peers a=:1,a=:2", `"a" is named twice`},
		{"serve -name a -insecure -peers =:1", "name"},
		{"serve -name a -insecure -replicas 0 -peers " + somePeers, "-replicas is 0, it must be from 1 to 9"},
		{"serve -name a -insecure -clients 0 -peers " + somePeers, "-clients is 0, it must be from 1 to 100000"},
		{"serve -name a -insecure -timeout 1ms -peers " + somePeers, "-timeout is 1 ms, it must be from 10 to 60000"},
		{"serve -name a -insecure -keepalive 1h -peers " + somePeers, "-keepalive is 3600000 ms, it must be from 10 to 60000"},
		{"serve -name a -insecure -mode both -peers " + somePeers, `-mode is "both", it must be ap or cp`},
		{"serve -name a -insecure -mode cp -peers " + somePeers, "needs -data FOLDER"},
		{"serve -name a -insecure -election 2s -reads lease -peers " + somePeers, "-election needs -mode cp\n-reads needs -mode cp"},
		{"serve -name a -insecure -mode cp -data x -replicas 3 -peers " + somePeers, "-replicas needs -mode ap"},
		{"serve -name a -insecure -mode cp -data x -reads stale -peers " + somePeers, `-reads is "stale", it must be index or lease`},
		{"serve -name a -insecure -mode cp -data x -heartbeat 200ms -election 300ms -peers " + somePeers, "-election is 300 ms, it must be from 400 to 60000"},
		{"serve -name a -insecure -mode cp -data x -snapshot 0 -peers " + somePeers, "-snapshot is 0, it must be from 1 to"},
		{"serve -nodes ,", "the list has no names"},
		{"serve -nodes a,b,a", `"a" is named twice`},
		{"serve -name a -insecure -nodes A,B,C -peers " + somePeers, "upper and lower case must match"},
		{"serve -timeout 5", "such as 5s"},
		{"serve -name a -insecure -restored -peers " + somePeers, "-restored needs -data"},
		{"serve -name a -insecure -token-file x -peers " + somePeers, "-token-file needs -admin"},
		{"demo -history x", "-history goes with -mode cp"},
		{"serve -nmae a", "see kv serve -h"},
		{"serve -name a -insecure -peers " + somePeers + " more", `takes no argument "more"`},
		{"certify a b", "needs -dir FOLDER"},
		{"certify -dir x", "the names of the nodes"},
		{"demo fast", `takes no argument "fast"`},
		{"demo -mode fast", `-mode is "fast", it must be ap or cp`},
	} {
		var out, errs bytes.Buffer
		status := exitStatus(t, strings.Fields(c.args), &out, &errs)
		require.Equal(t, cli.ExitUsage, status, c.args)
		require.Contains(t, errs.String(), c.want, c.args)
		require.Empty(t, out.String(), c.args)
	}
}

func TestHelp(t *testing.T) {
	for _, args := range []string{"help", "-h", "serve -h", "certify -h", "demo -h"} {
		var out, errs bytes.Buffer
		require.Equal(t, cli.ExitOK, exitStatus(t, strings.Fields(args), &out, &errs), args)
		require.Contains(t, out.String()+errs.String(), "kv", args)
	}
}

func TestCertify(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "certs")
	var out, errs bytes.Buffer
	require.Equal(t, cli.ExitOK, exitStatus(t, []string{"certify", "-dir", dir, "a", "b"}, &out, &errs), errs.String())
	for _, name := range []string{"a", "b"} {
		config, err := loadTLS(filepath.Join(dir, name), nil)
		require.NoError(t, err)
		require.Len(t, config.Certificates, 1)
		for _, file := range []string{authorityFile, certificateFile, keyFile} {
			info, err := os.Stat(filepath.Join(dir, name, file))
			require.NoError(t, err)
			require.Equal(t, os.FileMode(0o600), info.Mode())
		}
	}
	// Nodes do not get the key of the authority.
	authority, err := os.ReadFile(filepath.Join(dir, "a", authorityFile))
	require.NoError(t, err)
	require.NotContains(t, string(authority), "PRIVATE KEY")

	// A node that is added later has the same authority.
	require.Equal(t, cli.ExitOK, exitStatus(t, []string{"certify", "-dir", dir, "c"}, &out, &errs), errs.String())
	later, err := os.ReadFile(filepath.Join(dir, "c", authorityFile))
	require.NoError(t, err)
	require.Equal(t, authority, later)

	require.Equal(t, cli.ExitFailed, exitStatus(t, []string{"certify", "-dir", dir, "a"}, &out, &errs), "certify does not overwrite files")
	require.Equal(t, cli.ExitFailed, exitStatus(t, []string{"certify", "-dir", dir, "../x"}, &out, &errs))
	_, err = loadTLS(t.TempDir(), nil)
	require.ErrorIs(t, err, os.ErrNotExist)
	require.ErrorContains(t, err, "kv certify")
}

func TestTypedFlagsEqualCleanOnes(t *testing.T) {
	clean, err := parseServeFlags(strings.Fields("-name b -insecure -address h:2 -seeds a=h:1,c=h:3 -nodes a,b,c -mode cp -data x -reads lease -timeout 3s"), nil)
	require.NoError(t, err)
	for _, args := range [][]string{
		{"-name", "b ", "-address", " h:2", "-seeds", "a = h:1, c=h:3,", "-nodes", "a, b, c,\r\n", "-mode", "CP", "-reads", "Lease", "-timeout", "3 s"},
		strings.Fields("--name=b -address h:2 -seeds a=h:1, c=h:3 -nodes c, b, a, -mode cp -reads lease -timeout 3S"),
	} {
		typed, err := parseServeFlags(append(args, "-insecure", "-data", "x"), nil)
		require.NoError(t, err)
		require.Equal(t, clean, typed)
	}
	_, err = parseServeFlags([]string{"-name", "b", "-insecure", "-address", "h:2", "-seeds", "a=h:1", "-nodes", "a b c"}, nil)
	require.ErrorContains(t, err, "put commas between the names")
}

func TestCertifyTakesListsAndFlagsAfterThem(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, certify([]string{"a,b,", "c", "-dir", dir}, io.Discard, nil))
	for _, name := range []string{"a", "b", "c"} {
		require.FileExists(t, filepath.Join(dir, name, keyFile))
	}
}
