package bolt

import (
	"bytes"
	"flag"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

var childPath = flag.String("bolt.child", "", "the `file` that the child process of a test opens")

func TestARebuildSurvivesAKill(t *testing.T) {
	if *childPath != "" {
		open(t, *childPath)
		_, _ = io.Copy(io.Discard, os.Stdin) // until the kill
		return
	}
	const keys = 600 // enough for two commits
	s, want := open(t, newPath(t)), record(string(make([]byte, 8<<10)))
	fill(t, s, keys, want)
	require.NoError(t, s.SaveState([]byte("saved")))
	file := bytes.ReplaceAll(readFile(t, s.path), []byte(numberedKey(keys-1)), []byte("key-999999"))

	stages := map[string]func(path string) bool{
		"created": func(path string) bool { return hasFile(path+".rebuild", 0) },
		"copying": func(path string) bool { return hasFile(path+".rebuild", 1<<20) },
		"linked":  func(path string) bool { return hasFile(path+".damaged-*", 0) },
		"renamed": isRebuilt,
	}
	for name, reached := range stages {
		t.Run(name, func(t *testing.T) {
			path := writeFile(t, file)
			killOpen(t, path, reached)
			t.Logf("the rebuild had ended: %v", isRebuilt(path))
			s := open(t, path)
			good, damaged := scanDamaged(t, s)
			require.Equal(t, keys-1, len(good))
			require.Equal(t, []string{""}, damaged, "the loss is still reported")
			state, err := s.LoadState()
			require.NoError(t, err)
			require.Equal(t, "saved", string(state))
			require.True(t, isRebuilt(path))
			require.True(t, bytes.Equal(file, readFile(t, damagedFiles(t, s)[0])), "the old file is unchanged")
		})
	}
}

// killOpen opens a file in another process, and kills that at a stage of the rebuild. On a busy
// machine, the kill may come later.
func killOpen(t *testing.T, path string, reached func(path string) bool) {
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestARebuildSurvivesAKill$", "-bolt.child="+path)
	_, err := child.StdinPipe()
	require.NoError(t, err)
	require.NoError(t, child.Start())
	require.Eventually(t, func() bool { return reached(path) || isRebuilt(path) }, time.Minute, 100*time.Microsecond)
	require.NoError(t, child.Process.Kill())
	require.Error(t, child.Wait())
}

func isRebuilt(path string) bool {
	return hasFile(path+".damaged-*", 0) && !hasFile(path+".rebuild", 0)
}

func hasFile(pattern string, minSize int64) bool {
	paths, _ := filepath.Glob(pattern)
	if len(paths) == 0 {
		return false
	}
	info, err := os.Stat(paths[0])
	return err == nil && info.Size() >= minSize
}
