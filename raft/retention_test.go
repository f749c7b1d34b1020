package raft

import (
	"math"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/logqueue"
	"github.com/parley-go/parley/raft/core"
)

// A follower can apply entries, and take a snapshot, before the entries are saved. It
// must not tell the storage to remove them.
func TestCompactKeepsUnsavedEntries(t *testing.T) {
	c, err := core.New(core.Config{ID: "a", Disk: 1, Voters: []string{"a", "b", "c"}, Heartbeat: 1, Election: 10, MaxAppendBytes: 1, MaxInflightMessages: 1, MaxInflightBytes: 1}, State{
		Hard:    HardState{Term: 1, Commit: 1},
		Entries: []Entry{{Index: 1, Term: 1, Kind: EntryNoop}, {Index: 2, Term: 1}},
	}, 0)
	require.NoError(t, err)
	c.Step(0, &core.Message{Kind: core.MsgAppend, From: "b", To: "a", Term: 1, Index: 2, LogTerm: 1, Commit: 4, Entries: []Entry{
		{Index: 3, Term: 1}, {Index: 4, Term: 1},
	}})
	require.EqualValues(t, 4, c.CommitIndex(), "committed before it is saved")
	r := &retention{core: c, config: &Config{DisableKeepEntries: true}}
	c.SnapshotSaved(SnapshotInfo{Index: 4, Term: 1})
	r.snapshotTaken(0, 4, 0)
	require.EqualValues(t, 2, r.compactTo, "entries 3 and 4 are not saved")
}

// newRetention returns the retention of a node with 10 saved entries of a size, and a snapshot of
// them. It keeps 2 entries before a snapshot, and its election timeout is 10.
func newRetention(t *testing.T, size int) *retention {
	state, data := State{Hard: HardState{Term: 1, Commit: 10}}, make([]byte, size)
	for i := range uint64(10) {
		state.Entries = append(state.Entries, Entry{Index: i + 1, Term: 1, Data: data})
	}
	c, err := core.New(core.Config{ID: "a", Disk: 1, Voters: []string{"a", "b", "c"}, Heartbeat: 1, Election: 10}, state, 0)
	require.NoError(t, err)
	c.SnapshotSaved(SnapshotInfo{Index: 10, Term: 1})
	return &retention{core: c, config: &Config{SnapshotBytes: 1, KeepEntries: 2, Election: 10}, log: &logqueue.Queue{}}
}

func TestRetentionKeepsEntriesUntilAFollowerIsSilent(t *testing.T) {
	const timeout = openSnapshotTimeout * 10
	r := newRetention(t, 0)
	r.hold(0, "b", 1)
	r.hold(0, "b", 3) // replaces the first hold
	r.hold(5, "c", 5)
	r.snapshotTaken(5, 10, 0)
	for _, step := range []struct {
		now       time.Duration
		compactTo uint64
	}{{timeout, 3}, {timeout + 1, 5}, {timeout + 6, 8}} {
		r.tick(step.now)
		require.Equal(t, step.compactTo, r.compactTo, "at %d", step.now)
		require.Equal(t, step.compactTo+1, r.core.FirstIndex())
		require.Equal(t, step.compactTo <= 5, r.isHeld(5))
	}
	r.hold(timeout+6, "b", 7)
	require.False(t, r.isHeld(7), "entry 8 is gone already")
}

func TestRetentionEndsAHoldThatNeedsTooMuchMemory(t *testing.T) {
	for snapshotSize, compactTo := range map[int64]uint64{0: 5, 2 * DefaultSnapshotBytes: 1} {
		r := newRetention(t, DefaultSnapshotBytes/4)
		r.hold(0, "b", 1)
		r.hold(0, "c", 5)
		r.snapshotTaken(0, 10, snapshotSize)
		require.Equal(t, compactTo, r.compactTo, "a snapshot of %d bytes", snapshotSize)
	}
}

func TestAHigherSnapshotBytesKeepsMoreButNotEverything(t *testing.T) {
	const entrySize = 1 << 20
	state, data := State{Hard: HardState{Term: 1, Commit: 8000}}, make([]byte, entrySize)
	for i := range state.Hard.Commit {
		state.Entries = append(state.Entries, Entry{Index: i + 1, Term: 1, Data: data})
	}
	// kept returns how many entries a follower that hangs can hold. The numbers of entries between
	// two snapshots are periods, over and over.
	kept := func(snapshotBytes int64, periods ...uint64) uint64 {
		c, err := core.New(core.Config{ID: "a", Disk: 1, Voters: []string{"a", "b"}, Heartbeat: 1, Election: 10}, state, 0)
		require.NoError(t, err)
		r := &retention{core: c, config: &Config{SnapshotBytes: snapshotBytes, DisableKeepEntries: true, Election: 10}, log: &logqueue.Queue{}}
		r.hold(0, "b", 1)
		var index uint64
		for i := 0; index < state.Hard.Commit; i++ {
			period := periods[i%len(periods)]
			index = min(index+period, state.Hard.Commit)
			c.SnapshotSaved(SnapshotInfo{Index: index, Term: 1})
			if r.snapshotTaken(0, index, 0); !r.isHeld(1) {
				return index - period
			}
		}
		return state.Hard.Commit
	}
	require.EqualValues(t, 200, kept(DefaultSnapshotBytes, 100))
	require.EqualValues(t, 1000, kept(256<<20, 100))
	if strconv.IntSize == 32 {
		require.EqualValues(t, 1000, kept(math.MaxInt64, 100))
		return
	}
	for _, snapshotBytes := range []int64{1 << 30, 1 << 40, 1 << 62, math.MaxInt64} {
		require.EqualValues(t, 4000, kept(snapshotBytes, 100), "SnapshotBytes is %d", snapshotBytes)
	}
	require.EqualValues(t, 6000, kept(math.MaxInt64, 1500), "four times the log between two snapshots")
	require.EqualValues(t, 6000, kept(math.MaxInt64, 1500, 100, 100, 100, 100, 100), "also if some are taken sooner")
}

func TestHoldLimitIsMonotoneAndBounded(t *testing.T) {
	var values []int64
	for shift := range 63 {
		power := int64(1) << shift
		values = append(values, power, power+1, power+power/2, power-1+power)
	}
	slices.Sort(values)
	for _, period := range []int64{0, 1 << 20, 1 << 30, 3 << 30, 1 << 40} {
		for _, size := range []int64{0, 100 << 20, 1 << 36} {
			var previous int64
			for _, snapshotBytes := range values {
				limit := holdLimit(snapshotBytes, period, size)
				require.GreaterOrEqual(t, limit, previous, "SnapshotBytes is %d", snapshotBytes)
				require.LessOrEqual(t, limit, max(4<<30, 4*period, size), "SnapshotBytes is %d", snapshotBytes)
				if snapshotBytes <= max(plainSnapshotBytes, period) {
					require.Equal(t, max(4*snapshotBytes, 64<<20, size), limit, "SnapshotBytes is %d", snapshotBytes)
				}
				previous = limit
			}
		}
	}
}

func TestOnlyTheDefaultOfKeepEntriesHasALimitInBytes(t *testing.T) {
	const quarter = defaultKeepBytes/4 - core.EntryOverhead
	for _, tt := range []struct {
		keepEntries, size int
		kept              uint64
	}{{0, 100, 9}, {0, quarter, 4}, {0, quarter + 1, 3}, {6, quarter, 6}, {DefaultKeepEntries, quarter, 9}} {
		r := newRetention(t, tt.size)
		r.config.KeepEntries = tt.keepEntries
		r.snapshotTaken(0, 10, 0)
		require.Equal(t, tt.kept, 11-r.core.FirstIndex(), "%+v", tt)
	}
}

func TestLimitInBytesEndsNoHold(t *testing.T) {
	r := newRetention(t, DefaultSnapshotBytes/4)
	r.config.KeepEntries = 0
	r.hold(0, "b", 1)
	r.snapshotTaken(0, 10, 0)
	require.True(t, r.isHeld(1))
	r.tick(time.Hour)
	require.EqualValues(t, 10, r.core.FirstIndex(), "the limit applies when the hold has ended")
}
