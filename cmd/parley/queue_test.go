package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/pubsub"
)

func TestTopicThatCannotBeOpenedIsNotShownAsEmpty(t *testing.T) {
	dir, config := t.TempDir(), pubsub.LogConfig{SegmentSize: 64 << 10}
	log := must(pubsub.OpenLog(dir, config))
	for range 4 {
		must(log.Append(t.Context(), "orders", "", make([]byte, 64<<10)))
	}
	require.NoError(t, log.Close())
	require.NoError(t, os.Remove(must(filepath.Glob(filepath.Join(dir, "orders.messages", "*.wal")))[1]))
	log = must(pubsub.OpenLog(dir, config))
	defer log.Close()

	s := serve(t, newHandler(admin.Queue("jobs", log)))
	s.run(exitOK, `(?s)1 topic cannot be opened.*orders +\(unknown\) .*missing`, "queue", "list")
	s.run(exitOK, `"name":"orders".*"error":".*missing`, "queue", "list", "-json")
	s.run(exitFailed, "the groups of orders are unknown: .*missing", "queue", "delete", "orders", "billing", "-yes")
	s.run(exitFailed, "deletes topic orders with all its messages and groups. What it has is unknown: .*missing", "queue", "delete", "orders")
	require.Len(t, log.Topics(), 1)
	s.run(exitOK, "is deleted", "queue", "delete", "orders", "-yes")
	require.Empty(t, log.Topics())
}
