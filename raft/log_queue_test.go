package raft

import (
	"fmt"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A lineWriter blocks each Write until the test takes its line.
type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

func TestLogQueueKeepsTheOrderAndCountsWhatItDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines := make(lineWriter)
		q := logQueue{logger: slog.New(slog.NewTextHandler(lines, nil)), node: "a", group: "g", workers: new(sync.WaitGroup)}
		for i := range 1 + maxLogRecords + 3 {
			q.add(slog.LevelInfo, "event", slog.Int("i", i))
			synctest.Wait() // the logger blocks in the first record
		}
		for i := range 1 + maxLogRecords {
			require.Contains(t, <-lines, fmt.Sprintf(`msg="raft: event" i=%d node=a group=g`, i))
		}
		require.Contains(t, <-lines, `msg="raft: the logger was too slow" dropped=3`)
		q.workers.Wait()

		q.add(slog.LevelInfo, "after the goroutine has ended")
		require.Contains(t, <-lines, "after the goroutine has ended")
	})
}

func TestLogQueueWithoutALoggerKeepsNothing(t *testing.T) {
	var q logQueue
	q.add(slog.LevelError, "event")
	require.Empty(t, q.take())
}
