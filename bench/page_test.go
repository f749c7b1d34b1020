package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSectionsAreReadAsTheyWereWritten(t *testing.T) {
	overview := filepath.Join(t.TempDir(), "README.md")
	read, err := readSections(overview)
	require.NoError(t, err)
	require.Empty(t, read)

	sections := map[string]string{"ring": "Commit 1.\n\n## Owner\n\n| x |\n", "raft": "Commit 2.\n"}
	require.NoError(t, writePages(overview, sections))
	read, err = readSections(overview)
	require.NoError(t, err)
	require.Equal(t, sections, read)
	require.Contains(t, overviewOf(sections), ": [raft](results/raft.md), [ring](results/ring.md).\n")
}

func TestOtherPageAmongTheResultsIsRefused(t *testing.T) {
	folder := t.TempDir()
	overview := filepath.Join(folder, "README.md")
	require.NoError(t, writePages(overview, nil))
	require.NoError(t, os.WriteFile(filepath.Join(folder, sectionFile("notes")), []byte("# Notes\n"), 0o644))
	require.ErrorContains(t, updatePages(overview, nil, plan{}), "results/notes.md is no page of results")
}
