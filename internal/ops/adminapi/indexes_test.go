package adminapi

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// linesOf returns the rows of a table, with "|" between the cells.
func linesOf(t Table) (lines []string) {
	for _, row := range t.Rows {
		var texts []string
		for _, cell := range row.Cells {
			texts = append(texts, cell.Text)
		}
		lines = append(lines, strings.Join(texts, "|"))
	}
	return lines
}

func TestTableOfIndexesShowsEachStateAsText(t *testing.T) {
	table := DB{Indexes: []DBIndex{
		{ID: "01", State: IndexIncomplete, Bytes: 1, ClaimedBy: []string{"b"}},
		{ID: "02", Table: "users", Fields: []string{"age"}, State: IndexDropping, Bytes: 2},
		{ID: "03", Table: "users", Fields: []string{"age"}, State: IndexBuilding, Progress: 0.25, Bytes: 3, ClaimedBy: []string{"a", "c"}},
		{ID: "04", Table: "", Fields: []string{"a", "b.c"}, Unique: true, State: IndexReady, Progress: 1, Bytes: 4, Duplicates: 1200},
		{ID: "05", Table: "\x1b[2J", Fields: []string{" \u202e"}, State: IndexBlocked, ClaimedBy: []string{"\n"}},
	}}.indexTable()
	require.Equal(t, []string{
		"(unknown)||incomplete (0%)|1 B||b",
		"users|age|dropping|2 B||",
		"users|age|building (25%)|3 B||a, c",
		`""|a, b.c (unique)|ready|4 B|1,200|`,
		`"\x1b[2J"|" \u202e"|blocked (0%)|0 B||"\n"`,
	}, linesOf(table))
	require.Equal(t, "10 B in all. For an incomplete index, see the status of a member that claims it.", table.Summary)
}

// That is also what a node of v0.19.0 sends.
func TestDBWithoutIndexesHasNoFieldAndNoTableForThem(t *testing.T) {
	status := Status{DBs: []DB{{Name: "db"}}}
	require.Len(t, status.Tables(), 1)
	sent, err := json.Marshal(status.DBs)
	require.NoError(t, err)
	require.NotContains(t, string(sent), "indexes")
}
