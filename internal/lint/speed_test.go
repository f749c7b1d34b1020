package lint

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// speedRows are the titles of the rows of bench/README.md that README.md quotes: four leads, and the two
// largest losses in which both sides do the same work.
var speedRows = []string{
	"raft/table: puts of JSON values, 64 callers",
	"raft: commands of 16 bytes on disk, with snapshots, 64 callers",
	"transport/tcp: calls of 1 KiB, 64 callers",
	"gossip: detect a crash, 64 simulated nodes",
	"gossip: idle traffic on real TCP, 250 ms apart",
	"gossip: idle goroutines, 64 simulated nodes",
}

func TestSpeedInTheReadmeIsThatOfTheBenchmarks(t *testing.T) {
	t.Chdir(repository)
	benchmarks, err := os.ReadFile("bench/README.md")
	require.NoError(t, err)
	var want strings.Builder
	for _, title := range speedRows {
		row := regexp.MustCompile(`(?m)^\| \[` + regexp.QuoteMeta(title) + `\].*\n`).Find(benchmarks)
		require.NotNil(t, row, "bench/README.md has no row %q, so change speedRows", title)
		want.WriteString(strings.ReplaceAll(string(row), "](results/", "](bench/results/"))
	}

	readme, err := os.ReadFile("README.md")
	require.NoError(t, err)
	_, speed, _ := strings.Cut(string(readme), "\n## Speed\n")
	got := regexp.MustCompile(`(?m)^\| \[.*\n`).FindAllString(speed, -1)
	if strings.Join(got, "") != want.String() {
		t.Errorf("the table under \"Speed\" in README.md must have these rows:\n\n%s", &want)
	}
}
