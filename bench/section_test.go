package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSomeTablesAreReplacedWithTheirOwnFacts(t *testing.T) {
	const kept = "Method.\n\nOld facts.\n\n## PutAll\n\n| 1 |\n"
	const facts = "\nThis table was measured separately: New facts.\n"
	const want = kept + "\n## Put\n\n| 3 |\n" + facts + "\n## Get\n\n| 4 |\n" + facts
	s := section{facts: "New facts.", tables: "\n## Put\n\n| 3 |\n\n## Get\n\n| 4 |\n"}
	require.Equal(t, want, s.replaceTablesOf(kept+"\n## Put\n\n| 2 |\n"))
	require.Equal(t, want, s.replaceTablesOf(want))
}

func TestAWholeSectionKeepsOnlyTheTablesOnRequest(t *testing.T) {
	const facts = "\nThis table was measured separately: Old facts.\n"
	const aged = "\n## Aged\n\n| 1 |\n"
	const earlier = "Old method.\n" + aged + facts + "\n## Removed\n\n| 2 |\n" + facts
	s := section{method: "Method.\n", facts: "New facts.", tables: "\n## Peak\n\n| 3 |\n"}
	require.Equal(t, s.String()+aged+facts, s.withRequestedTablesOf(earlier))
	require.Equal(t, s.String(), s.withRequestedTablesOf(""))
	require.Equal(t, s.String(), s.withRequestedTablesOf(aged), "the table has no facts")
	s.tables += "\n## Aged\n\n| 4 |\n"
	require.Equal(t, s.String(), s.withRequestedTablesOf(earlier))
}

func TestANewRunKeepsTheAppendix(t *testing.T) {
	const appendix = appendixMark + "\n## By hand\n\n| 1 |\n"
	const page = "Old method.\n\n## Put\n\n| 2 |\n" + appendix
	s := section{method: "Method.\n", facts: "New facts.", tables: "\n## Put\n\n| 3 |\n\n## Get\n\n| 4 |\n"}
	t.Run("whole section", func(t *testing.T) {
		require.Equal(t, s.String()+appendix, s.update(page, true))
	})
	t.Run("some tables", func(t *testing.T) {
		const facts = separateFacts + "New facts.\n"
		require.Equal(t, "Old method.\n\n## Put\n\n| 3 |\n"+facts+"\n## Get\n\n| 4 |\n"+facts+appendix, s.update(page, false))
	})
	t.Run("some tables of a new page", func(t *testing.T) {
		require.Equal(t, s.String(), s.update("", false))
	})
}
