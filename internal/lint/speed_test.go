package lint

import (
	"cmp"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// quotedLeads are the titles of the leads in bench/README.md that README.md shows.
var quotedLeads = []string{
	"raft/table: puts of JSON values, 64 callers",
	"raft: commands of 16 bytes on disk, with snapshots, 64 callers",
	"transport/tcp: calls of 1 KiB, 64 callers",
	"gossip: detect a crash, 64 simulated nodes",
}

// A headline is a row of the first table of bench/README.md, in which both sides have the same guarantee.
type headline struct {
	row, title string
	lead       float64
}

// readHeadlines leaves out the ties.
func readHeadlines(t *testing.T) (headlines []headline) {
	page, err := os.ReadFile("bench/README.md")
	require.NoError(t, err)
	table, _, _ := strings.Cut(string(page), "\n## ")
	for _, match := range regexp.MustCompile(`(?m)^\| \[(.*?)\].* \| ([\d.]+)×.*\n`).FindAllStringSubmatch(table, -1) {
		lead, err := strconv.ParseFloat(match[2], 64)
		require.NoError(t, err)
		row := strings.ReplaceAll(match[0], "](results/", "](bench/results/")
		headlines = append(headlines, headline{row: row, title: match[1], lead: lead})
	}
	return headlines
}

func TestSpeedInTheReadmeHasFourLeadsAndTheTwoLargestLosses(t *testing.T) {
	t.Chdir(repository)
	headlines := readHeadlines(t)
	var want []string
	for _, title := range quotedLeads {
		i := slices.IndexFunc(headlines, func(h headline) bool { return h.title == title && h.lead > 1 })
		require.NotEqual(t, -1, i, "bench/README.md has no lead %q, so change quotedLeads", title)
		want = append(want, headlines[i].row)
	}
	slices.SortStableFunc(headlines, func(a, b headline) int { return cmp.Compare(a.lead, b.lead) })
	want = append(want, headlines[1].row, headlines[0].row)

	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	_, speed, _ := strings.Cut(string(readme), "\n## Speed\n")
	got := regexp.MustCompile(`(?m)^\| \[.*\n`).FindAllString(speed, -1)
	if !slices.Equal(got, want) {
		t.Errorf("the table under \"Speed\" in README.md must have these rows:\n\n%s", strings.Join(want, ""))
	}
}
