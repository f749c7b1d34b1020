package raft

import (
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machinehooks"
	"github.com/parley-go/parley/raft/internal/sessions"
)

type hookedMachine struct {
	StateMachine
	machinehooks.Companion
}

func TestSizeOfTheLogAtWhichASnapshotIsDue(t *testing.T) {
	const mib = 1 << 20
	for _, row := range []struct {
		name                   string
		snapshotBytes          int64
		entries                int // since the last snapshot
		durable, table         bool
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
		{name: "small table", table: true, lastSnapshot: 24 * mib, dueAfter: 24 * mib},
		{name: "medium table", table: true, lastSnapshot: 200 * mib, dueAfter: 64 * mib},
		{name: "large table", table: true, lastSnapshot: 8000 * mib, dueAfter: 2000 * mib},
		{name: "many entries of a table", entries: DefaultSnapshotEntries, table: true, lastSnapshot: 200 * mib, dueAfter: 50 * mib},
		{name: "64 MiB is set for a table", snapshotBytes: 64 * mib, table: true, lastSnapshot: 8000 * mib, dueAfter: 64 * mib},
	} {
		t.Run(row.name, func(t *testing.T) {
			machine := hookedMachine{Companion: machinehooks.NewCompanion(machinehooks.Hooks{ProportionalSnapshots: row.table})}
			config, _ := Config{StateMachine: machine, SnapshotBytes: row.snapshotBytes}.withDefaults() // it lacks a Transport
			require.True(t, config.isSnapshotDue(row.entries, row.dueAfter, row.lastSnapshot, row.durable))
			require.False(t, row.dueAfter > 0 && config.isSnapshotDue(row.entries, row.dueAfter-1, row.lastSnapshot, row.durable))
			config.DisableSnapshots = true
			require.False(t, config.isSnapshotDue(row.entries, row.dueAfter, row.lastSnapshot, row.durable))
		})
	}
}

// A node restores the snapshot after a restart, and when the leader has sent it.
func TestLogOfATableFollowsItsSnapshot(t *testing.T) {
	const size = 24 << 20 // a quarter of it has more than DefaultSnapshotEntries empty entries
	table := hookedMachine{&readAllMachine{}, machinehooks.NewCompanion(machinehooks.Hooks{ProportionalSnapshots: true})}
	config, _ := Config{StateMachine: table, Storage: NewMemoryStorage()}.withDefaults() // it lacks a Transport
	logAtNextSnapshot := func(m *machine) int64 {
		entries := make([]Entry, 10)
		for !m.countTowardSnapshot(entries) {
		}
		return m.bytes
	}

	writer := &machine{config: &config}
	info := SnapshotInfo{Index: 1, Term: 1, Membership: Membership{Voters: []string{"a"}}}
	err := writer.writeSnapshot(t.Context(), info, sessions.NewTable(MaxSessions).Append(nil), func(w io.Writer) error {
		_, err := w.Write(make([]byte, size))
		return err
	})
	require.NoError(t, err)
	require.InEpsilon(t, size/4, logAtNextSnapshot(writer), 0.001)

	restorer := &machine{config: &config}
	require.NoError(t, restorer.restore(info))
	require.InEpsilon(t, size/4, logAtNextSnapshot(restorer), 0.001)
}
