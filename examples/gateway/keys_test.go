package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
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
	plain := keyOf(0) + " ann\n" + keyOf(1) + " José Ruiz\n" + keyOf(2) + " ann\n"
	windows := strings.ReplaceAll(plain, "\n", "\r\n")
	for name, file := range map[string]string{
		"plain":            plain,
		"CRLF":             windows,
		"CR":               strings.ReplaceAll(plain, "\n", "\r"),
		"byte order mark":  "\ufeff" + windows,
		"no final newline": strings.TrimSpace(plain),
		"tabs":             strings.ReplaceAll(plain, " ", "\t"),
		"no-break spaces":  strings.ReplaceAll(plain, " ", "\u00a0"),
		"blank lines":      strings.ReplaceAll(plain, "\n", " \n\n  "),
		"comments":         "# key user\n" + strings.Replace(plain, "ann", "ann # laptop", 1),
	} {
		t.Run(name, func(t *testing.T) {
			users, err := parseKeys([]byte(file))
			require.NoError(t, err)
			require.Equal(t, map[keyHash]string{hashKey(keyOf(0)): "ann", hashKey(keyOf(1)): "José Ruiz", hashKey(keyOf(2)): "ann"}, users)
		})
	}
}

func TestErrorsInKeyFilesNameTheLineButNotTheKey(t *testing.T) {
	key := keyOf(0)
	for name, c := range map[string]struct{ file, want string }{
		"empty":                 {"# nobody\r\n", "no key"},
		"no user":               {"\r\n" + key + "\r\n", "line 2 must have a key, a space and a user"},
		"comma":                 {key + ", ann", "line 1 may have only"},
		"quotes":                {`"` + key + `" ann`, "line 1 may have only"},
		"heading":               {"Key\tUser\n" + key + " ann", "line 1 must begin with a random key of at least 20"},
		"underline":             {"# Key User\n" + strings.Repeat("-", 35) + " ----\n" + key + " ann", "line 2 must begin"},
		"short key":             {key + " ann\n" + key[:19] + " bob", "line 2 must begin"},
		"swapped":               {"ann " + key + "0", "line 1 names the user first"},
		"swapped, long name":    {"annabelle-featherstone " + key + "abcdef", "line 1 names the user first"},
		"repeated key":          {key + " ann\n" + key + " bob", "line 2 repeats"},
		"Latin-1":               {key + " ann\n" + keyOf(1) + " Jos\xe9", "line 2 is not UTF-8"},
		"UTF-16":                {"\xff\xfes\x00k\x00", "line 1 is not UTF-8"},
		"UTF-16 without a mark": {"s\x00k\x00", "line 1 is not UTF-8"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := parseKeys([]byte(c.file))
			require.ErrorContains(t, err, c.want)
			require.NotContains(t, err.Error(), "secret")
		})
	}
}
