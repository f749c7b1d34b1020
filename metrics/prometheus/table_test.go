package metrics_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/raft/table"
)

// A manyTables is a DB with tables of 1 to 30 bytes, and three indexes.
type manyTables struct{}

func (manyTables) Stats() table.Stats {
	s := table.Stats{TableBytes: map[string]int64{}, MaxBytes: 1 << 20}
	for size := range int64(30) {
		s.TableBytes[fmt.Sprint("t", size+1)] = size + 1
	}
	fields := []string{"city", "age"}
	s.Indexes = []table.IndexStats{
		{ID: "01", Table: "t1", Fields: fields, Unique: true, ClaimedBy: []string{"b", "c"}, Bytes: 300, Ready: true, Progress: 1, Duplicates: 4},
		{ID: "02", Table: "t1", Fields: fields, Declared: true, Bytes: 70, Progress: 0.25, Obstacle: table.ErrFull},
		{ID: "03", Table: "\"\n\xff"},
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

func TestIndexesOnTheSameFieldsHaveSeriesOfTheirOwn(t *testing.T) {
	collector := metrics.New()
	require.NoError(t, collector.Add("db", manyTables{}))
	scrape := text(t, collector)
	for _, line := range []string{
		`parley_table_index_bytes{fields="city,age",id="01",name="db",table="t1"} 300`,
		`parley_table_index_bytes{fields="city,age",id="02",name="db",table="t1"} 70`,
		`parley_table_index_ready{fields="city,age",id="01",name="db",table="t1"} 1`,
		`parley_table_index_duplicates{fields="city,age",id="01",name="db",table="t1"} 4`,
		`parley_table_index_claimed{fields="city,age",id="01",member="c",name="db",table="t1"} 1`,
		`parley_table_index_built_ratio{fields="city,age",id="02",name="db",table="t1"} 0.25`,
		`parley_table_index_blocked{fields="city,age",id="01",name="db",table="t1"} 0`,
		`parley_table_index_blocked{fields="city,age",id="02",name="db",table="t1"} 1`,
		`parley_table_index_bytes{fields="",id="03",name="db",table="\"\n�ff"} 0`,
	} {
		require.Contains(t, scrape, line+"\n")
	}
	require.Equal(t, 1, strings.Count(scrape, "parley_table_index_duplicates{"))
}
