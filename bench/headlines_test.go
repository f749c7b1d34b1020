package main

import (
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHeadlineFindsItsRow(t *testing.T) {
	sections := map[string]string{"s": "## A\n\n| | unit | parley | lead |\n| n=10 | s | 1 | 9× |\n| n=1 | s | 4 | tie: 0.5× (0.4–1.1) |\n| n=2 | s | 4 |  |\n\n## B\n\n| n=3 | s | 1 | 7× |\n"}
	for row, want := range map[string]string{"n=1 | s": "tie: 0.5× (0.4–1.1)", "n=10 | s": "9×", "n=2 | s": "", "n=3 | s": ""} {
		require.Equal(t, want, headline{section: "s", table: "A", row: row}.lead(sections), row)
	}
}

func TestHeadlineHasTheLeadOfASettingToo(t *testing.T) {
	sections := map[string]string{"s": "## A\n\n| | unit | parley | lead | lead with N=2 |\n| n=1 | s | 4 | 0.5× | 3× |\n"}
	require.Equal(t, "0.5×, and 3× with N=2", headline{section: "s", table: "A", row: "n=1 | s"}.lead(sections))
}

func TestHeadlinesAgreeWithTheTables(t *testing.T) {
	page, err := os.ReadFile("README.md")
	require.NoError(t, err)
	chart, err := os.ReadFile(chartFile)
	require.NoError(t, err)
	sections, err := readSections("README.md")
	require.NoError(t, err)
	require.Equal(t, headlines, measuredHeadlines(sections))
	const cure = "run: go -C bench run . -o README.md -headlines"
	require.Equal(t, overviewOf(sections), string(page), cure)
	require.Equal(t, headlineChart(sections), string(chart), cure)
}

func TestFoldersOfOtherModulesAreLeftOut(t *testing.T) {
	require.Contains(t, benchFolders(), "raft")
	require.NotContains(t, benchFolders(), "pbft")
	require.NotContains(t, benchFolders(), "internal")
	require.NotContains(t, benchFolders(), resultsFolder)
}
