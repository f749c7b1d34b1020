package raft

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestSizeOfTheLogAtWhichASnapshotIsDue(t *testing.T) {
	const mib = 1 << 20
	for _, row := range []struct {
		name                   string
		snapshotBytes          int64
		entries                int // since the last snapshot
		durable                bool
		lastSnapshot, dueAfter int64
	}{
		{name: "no snapshot yet", dueAfter: 4 * mib},
		{name: "medium state", lastSnapshot: 24 * mib, dueAfter: 24 * mib},
		{name: "large state", lastSnapshot: 1000 * mib, dueAfter: 64 * mib},
		{name: "many entries", entries: DefaultSnapshotEntries, lastSnapshot: 24 * mib, dueAfter: 0},
		{name: "64 MiB is set", snapshotBytes: 64 * mib, dueAfter: 64 * mib},
		{name: "more is set", snapshotBytes: 256 * mib, dueAfter: 256 * mib},
		{name: "small durable state", durable: true, dueAfter: 64 * mib},
		{name: "large durable state", durable: true, lastSnapshot: 3200 * mib, dueAfter: 100 * mib},
		{name: "huge durable state", durable: true, lastSnapshot: 1 << 40, dueAfter: 1024 * mib},
		{name: "many entries of a durable state", entries: DefaultSnapshotEntries, durable: true, lastSnapshot: 320 * mib, dueAfter: 10 * mib},
		{name: "64 MiB is set for a durable state", snapshotBytes: 64 * mib, durable: true, lastSnapshot: 3200 * mib, dueAfter: 64 * mib},
	} {
		t.Run(row.name, func(t *testing.T) {
			config, _ := Config{SnapshotBytes: row.snapshotBytes}.withDefaults() // it lacks a Transport
			require.True(t, config.isSnapshotDue(row.entries, row.dueAfter, row.lastSnapshot, row.durable))
			require.False(t, row.dueAfter > 0 && config.isSnapshotDue(row.entries, row.dueAfter-1, row.lastSnapshot, row.durable))
			config.DisableSnapshots = true
			require.False(t, config.isSnapshotDue(row.entries, row.dueAfter, row.lastSnapshot, row.durable))
		})
	}
}
