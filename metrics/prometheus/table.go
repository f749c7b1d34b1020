package metrics

import (
	"cmp"
	"maps"
	"slices"

	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/raft/table"
)

// maxSizedTables limits the tables with a series of their own, because a program may have one for each tenant.
const maxSizedTables = 20

func writeTables(m sink, s table.Stats) {
	m.problems(diagnose.Tables(s))
	rows := 0
	for _, n := range s.Rows {
		rows += n
	}
	m.gauge("table_rows", "Rows of all tables, without idempotency keys.", float64(rows))
	m.gauge("table_bytes", "Size of the rows and the idempotency keys, as MaxBytes counts it.", float64(s.Bytes))
	m.gauge("table_retry_bytes", "The part of that size that idempotency keys take.", float64(s.RetryBytes))
	m.gauge("table_max_bytes", "MaxBytes of this node.", float64(s.MaxBytes))
	for _, name := range largestTables(s.TableBytes) {
		m.with("table", name).gauge("table_largest_bytes", "The size of each of the 20 largest tables, as MaxBytes counts it.", float64(s.TableBytes[name]))
	}
}

func largestTables(sizes map[string]int64) []string {
	names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b))
	})
	return names[:min(len(names), maxSizedTables)]
}
