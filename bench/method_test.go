package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEveryFolderStatesItsMethod(t *testing.T) {
	for _, folder := range benchFolders() {
		m, err := readMethod(folder)
		require.NoError(t, err)
		require.True(t, strings.HasPrefix(m.section, "This section "), "%s: %s", folder, m.section)
	}
	_, err := readMethod(t.TempDir())
	require.ErrorContains(t, err, "states the method")
}

func TestTablesHaveTheCommentsOfTheirBenchmarks(t *testing.T) {
	m, err := readMethod("raft")
	require.NoError(t, err)
	require.Regexp(t, "^The benchmark measures the time from the end of a leader", m.tables["Failover"])
}

func TestVersionsAreThoseOfThePeers(t *testing.T) {
	modules, err := versions("breaker")
	require.NoError(t, err)
	list := strings.Join(modules, "\n")
	require.Regexp(t, `(?m)^github.com/sony/gobreaker/v2 v2\.\d+\.\d+$`, list)
	require.NotContains(t, list, "parley")
	require.NotContains(t, list, "testify")
}
