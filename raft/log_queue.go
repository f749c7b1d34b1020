package raft

import (
	"context"
	"log/slog"
	"sync"
)

// maxLogRecords is the number of records that wait for Config.Logger. A node drops more.
const maxLogRecords = 100

// A logQueue gives records to Config.Logger, in order, and add never blocks. It has a goroutine
// while there are records, because a Logger that blocks must not delay the group, nor other groups
// of the host. It is safe for concurrent use.
type logQueue struct {
	logger      *slog.Logger // may be nil
	node, group string
	workers     *sync.WaitGroup

	mu      sync.Mutex
	records []logRecord
	dropped int
	running bool
}

type logRecord struct {
	level slog.Level
	text  string
	attrs []slog.Attr
}

func (q *logQueue) add(level slog.Level, text string, attrs ...slog.Attr) {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.logger == nil:
		return
	case len(q.records) == maxLogRecords:
		q.dropped++
		return
	}
	q.records = append(q.records, logRecord{level, text, attrs})
	if !q.running {
		q.running = true
		q.workers.Go(q.write)
	}
}

// write calls the Logger until the queue is empty.
func (q *logQueue) write() {
	for records := q.take(); len(records) > 0; records = q.take() {
		for _, r := range records {
			r.attrs = append(r.attrs, slog.String("node", q.node), slog.String("group", q.group))
			q.logger.LogAttrs(context.Background(), r.level, "raft: "+r.text, r.attrs...)
		}
	}
}

// take empties the queue. If it returns nothing, the goroutine has to end.
func (q *logQueue) take() []logRecord {
	q.mu.Lock()
	defer q.mu.Unlock()
	records := q.records
	if q.dropped > 0 {
		records = append(records, logRecord{slog.LevelWarn, "the logger was too slow", []slog.Attr{slog.Int("dropped", q.dropped)}})
	}
	q.records, q.dropped, q.running = nil, 0, len(records) > 0
	return records
}
