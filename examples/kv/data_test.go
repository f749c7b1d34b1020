package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/stretchr/testify/require"
)

// serveOnce starts a node and stops it at once.
func serveOnce(t *testing.T, dir string, flags ...string) (log string, err error) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	var out bytes.Buffer
	err = serve(ctx, append(flags, "-name", "a", "-insecure", "-listen", "127.0.0.1:0", "-peers", "a=127.0.0.1:0", "-data", dir), nil, &out)
	return out.String(), err
}

func TestDataOfTheOtherModeIsRefused(t *testing.T) {
	both := t.TempDir()
	for mode, other := range map[string]string{modeAP: modeCP, modeCP: modeAP} {
		dir := filepath.Join(t.TempDir(), "new")
		_, err := serveOnce(t, dir, "-mode", mode)
		require.NoError(t, err)
		for range 2 { // the first attempt leaves no files
			_, err = serveOnce(t, dir, "-mode", other)
			require.ErrorContains(t, err, "start with -mode "+mode)
		}
		require.NoError(t, os.CopyFS(both, os.DirFS(dir)))
	}
	log, err := serveOnce(t, both)
	require.NoError(t, err)
	require.Contains(t, log, "also has the data of another mode")
	require.Contains(t, log, "copies=1")
}

func TestRestoredNeedsTheFile(t *testing.T) {
	content := &fstest.MapFile{Data: []byte("backup")}
	for mistake, files := range map[string]fstest.MapFS{
		"nothing":           {},
		"another name":      {backupFile: content},
		"empty file":        {quorumFile: {}},
		"empty folder":      {quorumFolder: {Mode: os.ModeDir}},
		"not unpacked":      {quorumFolder + "/" + backupArchive: content},
		"one folder deeper": {quorumFolder + "/a/" + pebbleMark: {}},
	} {
		dir := t.TempDir()
		require.NoError(t, os.CopyFS(dir, files))
		for range 2 { // the first attempt begins no database
			_, err := serveOnce(t, dir, "-restored")
			require.ErrorContains(t, err, "needs the backup under the name quorum.db", mistake)
		}
	}
}

func TestAFolderKeepsItsEngine(t *testing.T) {
	both := t.TempDir()
	for engine, other := range map[string]string{engineBolt: enginePebble, enginePebble: engineBolt} {
		dir := t.TempDir()
		for _, flags := range [][]string{{"-engine", strings.ToUpper(engine)}, nil, {"-restored"}} {
			_, err := serveOnce(t, dir, flags...)
			require.NoError(t, err)
		}
		_, err := serveOnce(t, dir, "-engine", other)
		require.ErrorContains(t, err, "has the data of -engine "+engine)
		_, err = serveOnce(t, dir, "-mode", modeCP)
		require.ErrorContains(t, err, "start with -mode ap")
		require.NoError(t, os.CopyFS(both, os.DirFS(dir)))
	}
	_, err := serveOnce(t, both)
	require.ErrorContains(t, err, "has both")
	_, err = serveOnce(t, t.TempDir(), "-engine", "rocks")
	require.ErrorContains(t, err, "must be bolt or pebble")
	_, err = serveOnce(t, "", "-engine", enginePebble)
	require.ErrorContains(t, err, "-engine needs -data")
}
