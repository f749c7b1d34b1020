package main

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/text/encoding/unicode"
)

func TestHugeKeyFileIsRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "keys.txt")
	require.NoError(t, os.WriteFile(path, nil, 0o600))
	require.NoError(t, os.Truncate(path, maxKeyFileMiB<<20))
	text, err := readKeyFile(path)
	require.NoError(t, err)
	require.Equal(t, maxKeyFileMiB<<20, len(text))

	require.NoError(t, os.Truncate(path, maxKeyFileMiB<<20+1))
	_, err = readKeyFile(path)
	require.EqualError(t, err, path+" is larger than 16 MiB, which is the limit")
}

func TestKeyFilesAsPeopleSaveThem(t *testing.T) {
	const plain = "sk-secret-0 ann\nsk-secret-1 José Ruiz\nsk-secret-2 ann\n"
	windows := strings.ReplaceAll(plain, "\n", "\r\n")
	inUTF16 := func(order unicode.Endianness) string {
		text, err := unicode.UTF16(order, unicode.UseBOM).NewEncoder().String(windows)
		require.NoError(t, err)
		return text
	}
	for name, file := range map[string]string{
		"plain":            plain,
		"CRLF":             windows,
		"CR":               strings.ReplaceAll(plain, "\n", "\r"),
		"byte order mark":  "\ufeff" + windows,
		"UTF-16LE":         inUTF16(unicode.LittleEndian),
		"UTF-16BE":         inUTF16(unicode.BigEndian),
		"no final newline": strings.TrimSpace(plain),
		"tabs":             strings.ReplaceAll(plain, " ", "\t"),
		"no-break spaces":  strings.ReplaceAll(plain, " ", "\u00a0"),
		"blank lines":      strings.ReplaceAll(plain, "\n", " \n\n  "),
		"comments":         "# key user\n" + strings.Replace(plain, "ann", "ann # laptop", 1),
	} {
		t.Run(name, func(t *testing.T) {
			users, err := parseKeys([]byte(file), slog.New(slog.DiscardHandler))
			require.NoError(t, err)
			require.Equal(t, map[keyHash]string{hashKey(keyOf(0)): "ann", hashKey(keyOf(1)): "José Ruiz", hashKey(keyOf(2)): "ann"}, users)
		})
	}
}

func TestErrorsInKeyFilesNameTheLineButNotTheKey(t *testing.T) {
	for name, c := range map[string]struct{ file, want string }{
		"empty":          {"# nobody\r\n", "no key"},
		"no user":        {"\r\nsk-secret-0\r\n", "line 2 must have a key, a space and a user"},
		"comma":          {"sk-secret-0, ann", "line 1 may have only"},
		"quotes":         {`"sk-secret-0" ann`, "line 1 may have only"},
		"user first":     {"User\tKey\nann sk-secret-0", "line 1 names the user first"},
		"name first":     {"user_name API key\nann sk-secret-0", "line 1 names the user first"},
		"email first":    {"email token\nann sk-secret-0", "line 1 names the user first"},
		"swapped":        {"ann sk-secret-0123456789abcdef", "line 1 names the user first"},
		"only a heading": {"key user", "no key"},
		"repeated key":   {"sk-secret-0 ann\nsk-secret-0 bob", "line 2 repeats"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parseKeys([]byte(c.file), slog.New(slog.DiscardHandler))
			require.ErrorContains(t, err, c.want)
			require.NotContains(t, err.Error(), "secret")
		})
	}
}

func TestHeadingsAreSkippedButShortKeysWork(t *testing.T) {
	for line, isKey := range map[string]bool{
		"key\tuser": false, "API Key  User Name": false, "api_key team": false, "Token Owner": false, "token user_id": false, "--- ----": false,
		"sk-1234 bob": true, "ollama sk-team": true, "key-1 user": true, "user1 bob": true, "token bob": true, "secret user1": true,
	} {
		t.Run(line, func(t *testing.T) {
			var log strings.Builder
			users, err := parseKeys([]byte(line+"\r\nsk-secret-0 ann"), slog.New(slog.NewTextHandler(&log, nil)))
			require.NoError(t, err)
			require.Equal(t, "ann", users[hashKey(keyOf(0))])
			require.Equal(t, isKey, users[hashKey(strings.Fields(line)[0])] != "")
			require.Contains(t, log.String(), "line=1")
			require.NotContains(t, log.String(), "line=2")
		})
	}
}
