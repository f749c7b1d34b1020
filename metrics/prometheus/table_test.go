package metrics_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/raft/table"
)

// A manyTables is a DB with tables of 1 to 30 bytes.
type manyTables struct{}

func (manyTables) Stats() table.Stats {
	s := table.Stats{TableBytes: map[string]int64{}, MaxBytes: 1 << 20}
	for size := range int64(30) {
		s.TableBytes[fmt.Sprint("t", size+1)] = size + 1
	}
	return s
}

func TestOnlyTheLargestTablesHaveASeries(t *testing.T) {
	collector := metrics.New()
	require.NoError(t, collector.Add("db", manyTables{}))
	scrape := text(t, collector)
	require.Equal(t, 20, strings.Count(scrape, "parley_table_largest_bytes{"))
	require.Contains(t, scrape, `parley_table_largest_bytes{name="db",table="t11"} 11`)
	require.NotContains(t, scrape, `table="t10"`)
}
