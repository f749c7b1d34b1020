package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// The demo starts this program again, for each server.
func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func TestDemo(t *testing.T) { require.NoError(t, run(t.Context(), nil, t.Output())) }

func TestArguments(t *testing.T) {
	t.Chdir(t.TempDir())
	for args, want := range map[string]string{
		"-h":            "counter keys ADDRESS",
		"serve -h":      "counter keys ADDRESS",
		"sevre":         `no command "sevre"`,
		"keys":          "needs the addresses",
		"keys a, b":     `"a" is not host:port`,
		"keys ../a:1":   `"../a:1" is not host:port`,
		"serve a:1":     "and that of its API",
		"Serve a:1 a:2": "(counter keys a:1 creates this file)\n",
	} {
		var out strings.Builder
		cli.Report(&out, "counter", run(t.Context(), strings.Fields(args), &out))
		require.Contains(t, out.String(), want, args)
	}
}

func TestLaterKeysHaveTheSameAuthority(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, run(t.Context(), []string{"keys", "a:1,", "b:1,", "-dir", dir}, io.Discard))
	require.NoError(t, createKeys(dir, []string{"c:1"}, io.Discard))
	first, err := loadKeys(dir, "a:1")
	require.NoError(t, err)
	later, err := loadKeys(dir, "c:1")
	require.NoError(t, err)
	require.True(t, first.RootCAs.Equal(later.RootCAs))

	require.NoError(t, os.Remove(filepath.Join(dir, authorityFile)))
	require.ErrorContains(t, createKeys(dir, []string{"d:1"}, io.Discard), "would refuse the new keys")
	require.NoError(t, createKeys(dir, []string{"a:1", "b:1", "c:1", "d:1"}, io.Discard))
}

// startAPI starts a group of one server, and returns a function that sends it a request.
func startAPI(t *testing.T) (*raft.Node, func(method, target, contentType, body string) (int, string)) {
	transport, err := mem.NewNetwork().Join("a:1")
	require.NoError(t, err)
	t.Cleanup(func() { _ = transport.Close() })
	a := &api{state: &counter{}}
	a.node, err = raft.Start(raft.Config{Transport: transport, Storage: raft.NewMemoryStorage(), StateMachine: a.state, Voters: []string{"a:1"}})
	require.NoError(t, err)
	t.Cleanup(func() { _ = a.node.Close() })
	return a.node, func(method, target, contentType, body string) (int, string) {
		r, w := httptest.NewRequest(method, target, strings.NewReader(body)), httptest.NewRecorder()
		r.Header.Set("Content-Type", contentType)
		a.ServeHTTP(w, r)
		return w.Code, strings.TrimSpace(w.Body.String())
	}
}

const form = "application/x-www-form-urlencoded"

func TestRequestChangesTheSumOrIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, send := startAPI(t)
		for _, c := range []struct {
			method, target, contentType, body string
			status                            int
			answer                            string
		}{
			{"POST", "/", form, "add=5", 200, "5"},
			{"POST", "/any", form, "Add=+5&other=1&servers=", 200, "10"},
			{"POST", "/", "multipart/form-data; boundary=x", "--x\r\nContent-Disposition: form-data; name=add\r\n\r\n-3\r\n--x--\r\n", 200, "7"},
			{"POST", "/", form, "servers=a:1, ", 200, "a:1"},
			{"POST", "/", form, `{"add":5}`, 400, "as curl -d add=5 does"},
			{"POST", "/", "application/json", `{"add":5}`, 400, "not a form"},
			{"GET", "/?add=5", "", "", 400, "cannot be in the URL"},
			{"POST", "/", form, "add=1&add=2", 400, "several changes"},
			{"POST", "/", form, "add=1,000", 400, "whole number"},
			{"POST", "/", form, "servers=a, b, c", 400, `"a" is not host:port`},
			{"POST", "/", form, "servers=,", 400, "voter"},
			{"POST", "/", form, "", 200, "7"},
			{"GET", "/", "", "", 200, "7"},
		} {
			status, answer := send(c.method, c.target, c.contentType, c.body)
			require.Equal(t, c.status, status, "%s: %s", c.body, answer)
			require.Contains(t, answer, c.answer, c.body)
		}
	})
}

func TestExpiredSessionIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, send := startAPI(t)
		send("POST", "/", form, "add=1")
		for range raft.MaxSessions {
			_, err := node.NewSession(t.Context())
			require.NoError(t, err)
		}
		status, _ := send("POST", "/", form, "add=1")
		require.Equal(t, http.StatusServiceUnavailable, status)
		_, sum := send("POST", "/", form, "add=1")
		require.Equal(t, "2", sum)
	})
}
