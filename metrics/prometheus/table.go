package metrics

import (
	"cmp"
	"maps"
	"slices"
	"strings"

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
	m.gauge("table_bytes", "Size of the rows, the indexes and the idempotency keys, as MaxBytes counts it.", float64(s.Bytes))
	m.gauge("table_retry_bytes", "The part of that size that idempotency keys take.", float64(s.RetryBytes))
	m.gauge("table_max_bytes", "MaxBytes of this node.", float64(s.MaxBytes))
	for _, name := range largestTables(s.TableBytes) {
		m.with("table", name).gauge("table_largest_bytes", "The size of each of the 20 largest tables, as MaxBytes counts it.", float64(s.TableBytes[name]))
	}
	for _, index := range s.Indexes {
		writeIndex(m, index)
	}
}

// writeIndex needs the label id, because two indexes can have the same table and fields.
func writeIndex(m sink, s table.IndexStats) {
	m = m.with("table", s.Table).with("fields", strings.Join(s.Fields, ",")).with("id", s.ID)
	m.gauge("table_index_bytes", "The size of an index, as MaxBytes counts it.", float64(s.Bytes))
	m.gauge("table_index_built_ratio", "The share of the rows that the build of an index has passed.", s.Progress)
	m.flag("table_index_ready", "1 if an index is built.", s.Ready)
	m.flag("table_index_blocked", "1 if this node cannot build an index until an operator helps.", s.Obstacle != nil)
	if s.Unique {
		m.gauge("table_index_duplicates", "Values of a unique index that several rows have.", float64(s.Duplicates))
	}
	for _, member := range s.ClaimedBy {
		m.with("member", member).gauge("table_index_claimed", "1 for each member whose program declares an index, also if it is down.", 1)
	}
}

func largestTables(sizes map[string]int64) []string {
	names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int {
		return cmp.Or(cmp.Compare(sizes[b], sizes[a]), cmp.Compare(a, b))
	})
	return names[:min(len(names), maxSizedTables)]
}
