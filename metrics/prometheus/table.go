package metrics

import (
	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/raft/table"
)

// writeTables has no label for the table, because a program may have one for each tenant.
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
}
