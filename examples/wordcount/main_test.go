package main

import (
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/text/encoding/unicode"

	"github.com/parley-go/parley/examples/internal/process"
)

// The demo starts this program again, for each worker.
func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
		return
	}
	goleak.VerifyTestMain(m)
}

func TestRunsInAnyFolder(t *testing.T) {
	t.Chdir(t.TempDir())
	var out strings.Builder
	require.NoError(t, run(t.Context(), nil, &out))
	require.Regexp(t, `(?m)^ +\d+ and$`, out.String())
}

func TestPrintsCountsOfFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("a.txt", []byte("To be,\nor not to be"), 0o600))
	var out strings.Builder
	require.NoError(t, run(t.Context(), strings.Fields("a.txt a.txt -top 3"), &out))
	require.Contains(t, out.String(), "      4 be\n      4 to\n      2 not\n        and 1 more")
}

func TestWords(t *testing.T) {
	for text, want := range map[string]map[string]int{
		"Café cafe\u0301 CAFÉ":              {"café": 3},
		"हिन्दी, हिन्दी।":                   {"हिन्दी": 2},
		"summer's 'Summer’s'":               {"summer's": 2},
		"\x1b[1;31mred\x1b[0m":              {"red": 1},
		"ΟΔΟΣ οδος":                         {"οδος": 2},
		"hy\u00adphen\u00a0hyphen\r\n42 ❤️": {"hyphen": 2},
	} {
		require.Equal(t, want, count(text), text)
	}
}

func TestEncodings(t *testing.T) {
	t.Chdir(t.TempDir())
	for _, c := range []struct{ content, encoding, wantError string }{
		{"\xef\xbb\xbfné", "utf-8", ""},
		{"\xff\xfen\x00\xe9\x00", "utf-8", ""},
		{"\xfe\xff\x00n\x00\xe9", "windows-1252", ""},
		{"n\x00\xe9\x00", "UTF-16LE", ""},
		{"n\xe9", " Latin1", ""},
		{"\nn\xe9", "utf-8", "a.txt: line 2 is not text"},
		{"\xef\xbb\xbfn\xe9", "utf-8", "a.txt: line 1 is not text"},
		{"n\x00e\x00", "utf-8", "-encoding utf-16le"},
		{"né", "ansi", `-encoding is "ansi"`},
	} {
		require.NoError(t, os.WriteFile("a.txt", []byte(c.content), 0o600))
		text, err := readFiles(t.Context(), []string{"a.txt"}, c.encoding)
		if c.wantError != "" {
			require.ErrorContains(t, err, c.wantError, "%q", c.content)
			continue
		}
		require.NoError(t, err, "%q", c.content)
		require.Equal(t, map[string]int{"né": 1}, count(text), "%q", c.content)
	}
}

func TestFailedCopyOfATaskKeepsTheOutput(t *testing.T) {
	dir := folder(t.TempDir())
	require.NoError(t, dir.split("one two two"))
	for task := range mapTasks {
		require.NoError(t, dir.runTask(task))
		require.NoError(t, os.Remove(dir.path("text", task)))
		require.ErrorIs(t, dir.runTask(task), os.ErrNotExist)
	}
	for task := range reduceTasks {
		require.NoError(t, dir.runTask(mapTasks+task))
		require.NoError(t, os.Remove(dir.path(shuffled(task), mapTasks-1)))
		require.ErrorIs(t, dir.runTask(mapTasks+task), os.ErrNotExist)
	}
	counts, err := dir.result()
	require.NoError(t, err)
	require.Equal(t, map[string]int{"one": 1, "two": 2}, counts)
}

// The counts do not depend on how a text is saved.
func FuzzCount(f *testing.F) {
	f.Add([]byte("Ça, c’est l'été.\nहिन्दी 한국어"))
	f.Fuzz(func(t *testing.T, content []byte) {
		text, err := decode(content, unicode.UTF8)
		if err != nil {
			return
		}
		require.True(t, utf8.ValidString(text))
		saved, err := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(strings.ReplaceAll(text, "\n", "\r\n"))
		require.NoError(t, err)
		again, err := decode([]byte(saved), unicode.UTF8)
		require.NoError(t, err)
		require.Equal(t, count(text), count(again))
		for word := range count(text) {
			require.True(t, word != "" && !strings.ContainsAny(word, " \n"), word)
		}
	})
}
