package main

import (
	"os/exec"
	"regexp"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheSlowDiskIsMeasuredOnlyOnRequest(t *testing.T) {
	require.NotContains(t, benchFolders(), slowDiskSection)
}

func TestTheSlowDiskRepeatsBenchmarksThatExist(t *testing.T) {
	table := regexp.MustCompile(`^\^Benchmark(\w+)\$/`)
	for _, part := range slowDiskParts {
		t.Run(part.bench, func(t *testing.T) {
			m, err := readMethod(part.folder)
			require.NoError(t, err)
			require.Regexp(t, table, part.bench)
			require.Contains(t, m.tables, table.FindStringSubmatch(part.bench)[1])
		})
	}
}

func TestTheSlowDiskSaysWhyItCannotBeMeasured(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	_, err := measureSection(slowDiskSection, plan{bench: ".", count: 1})
	require.ErrorIs(t, err, exec.ErrNotFound)
	require.ErrorContains(t, err, "needs Linux and the program strace")
	_, err = measureSection(slowDiskSection, plan{bench: "Put", count: 1})
	require.ErrorContains(t, err, "leave out -bench")
}
