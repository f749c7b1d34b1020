package logqueue

import (
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A lineWriter blocks each Write until the test takes its line.
type lineWriter chan string

func (w lineWriter) Write(line []byte) (int, error) {
	w <- string(line)
	return len(line), nil
}

func TestQueueKeepsTheOrderAndCountsWhatItDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines := make(lineWriter)
		q := Queue{Logger: slog.New(slog.NewTextHandler(lines, nil)), Prefix: "raft: ", Attrs: []slog.Attr{slog.String("node", "a"), slog.String("group", "g")}}
		for i := range 1 + maxRecords + 3 {
			q.Add(slog.LevelInfo, "event", slog.Int("i", i))
			synctest.Wait() // the logger blocks in the first record
		}
		for i := range 1 + maxRecords {
			require.Contains(t, <-lines, fmt.Sprintf(`msg="raft: event" i=%d node=a group=g`, i))
		}
		require.Contains(t, <-lines, `msg="raft: the logger was too slow" dropped=3`)
		q.Wait()

		q.Add(slog.LevelInfo, "after the goroutine has ended")
		require.Contains(t, <-lines, "after the goroutine has ended")
	})
}

func TestQueueWithoutALoggerKeepsNothing(t *testing.T) {
	var q Queue
	q.Add(slog.LevelError, "event")
	require.Empty(t, q.take())
}

func TestLateRecordKeepsItsTimeAndSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines, start := make(lineWriter), time.Now()
		q := Queue{Logger: slog.New(slog.NewTextHandler(lines, &slog.HandlerOptions{AddSource: true}))}
		q.Add(slog.LevelInfo, "first")
		q.Add(slog.LevelDebug, "disabled")
		for range 2 * maxRecords {
			q.AddIfEnabled(slog.LevelDebug, "takes no room")
		}
		q.AddIfEnabled(slog.LevelWarn, "late")
		q.WaitBriefly()
		require.Equal(t, briefWait, time.Since(start))
		require.Contains(t, <-lines, "first")
		require.Regexp(t, start.Format(time.TimeOnly)+`.*queue_test.go.*late`, <-lines)
		q.Wait()
	})
}
