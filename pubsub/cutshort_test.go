package pubsub

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/segment"
)

// recordEnds returns the position after each record in the first file of a store.
func recordEnds(t *testing.T, data []byte) (ends []int) {
	header, crc, wrong := segment.DecodeHeader(data, "PARLEYPS", 1)
	require.Empty(t, wrong)
	scanner := segment.NewScanner(data, header, crc)
	for {
		if _, ok := scanner.Next(); !ok {
			return ends
		}
		ends = append(ends, int(scanner.Offset))
	}
}

func (f *fixture) requireIntact() {
	f.t.Helper()
	require.Empty(f.t, f.inspect(false))
	require.Empty(f.t, f.Topics()[0].Damage)
}

func TestNewestFileThatWasCutShortIsReported(t *testing.T) {
	for _, row := range []struct {
		name      string
		length    func(ends []int) int
		firstLost Offset
	}{
		{"empty", func([]int) int { return 0 }, 1},
		{"in the header of the file", func([]int) int { return 100 }, 1},
		{"after the header of the file", func([]int) int { return segment.HeaderSize }, 1},
		{"between two records", func(ends []int) int { return ends[0] }, 2},
		{"in the header of a record", func(ends []int) int { return ends[0] + 16 }, 2},
		{"in a message", func(ends []int) int { return ends[0] + 500 }, 2},
		{"before the last message", func(ends []int) int { return ends[1] }, 3},
	} {
		t.Run(row.name, func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.add(3, "")
				require.NoError(t, f.Close())
				data, _ := f.disk.ReadFile(messageFile(1))
				f.disk.WriteFile(messageFile(1), data[:row.length(recordEnds(t, data))])
				require.NoError(t, f.reopen())
				require.Contains(t, f.Topics()[0].Damage, messageFile(1))
				require.ErrorIs(t, f.tryAdd(""), ErrCorrupt)

				found := f.inspect(true)
				require.Len(t, found, 1)
				require.Equal(t, row.firstLost, found[0].First)
				require.Contains(t, found[0].Reason, "the file was cut short")
				require.Contains(t, found[0].Reason, "later offsets")
				f.requireIntact()
				f.add(1, "")
				require.Len(t, f.messages(Oldest), int(row.firstLost), "the messages before the cut, and the new one")
			})
		})
	}
}

func TestEveryCutThatLosesAMessageIsReported(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		for size := range segment.RecordAlign {
			_, err := f.Append(t.Context(), "t", "", make([]byte, size))
			require.NoError(t, err)
		}
		data, _ := f.disk.ReadFile(messageFile(1))
		require.NoError(t, f.Close())
		for length := segment.HeaderSize; length < slices.Max(recordEnds(t, data)); length++ {
			f.disk.WriteFile(messageFile(1), data[:length])
			found, err := inspectLog(t.Context(), f.disk, "log", false)
			require.NoError(t, err)
			require.NotEmpty(t, found, "length %d", length)
		}
	})
}

func TestJournalThatWasCutShortRepeatsMessagesAfterARepair(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(2, "")
		require.Len(t, f.consumeBriefly(Group{}, succeed), 2)
		require.NoError(t, f.Close())
		journal := filepath.Join(topicsIn(f.disk, "log").groupsOf("t").pathOf("g", journalDir), segment.Name(1))
		data, _ := f.disk.ReadFile(journal)
		f.disk.WriteFile(journal, data[:recordEnds(t, data)[0]])

		require.Contains(t, fmt.Sprint(f.inspect(true)), "the group repeats messages from offset 1 on")
		f.requireIntact()
		require.Len(t, f.consumeBriefly(Group{}, succeed), 2)
	})
}

func TestReportSaysWhetherTheEndOfALossIsKnown(t *testing.T) {
	for _, row := range []struct {
		name     string
		messages int
		damage   func(f *fixture)
		unknown  bool
	}{
		{"the only file is missing", 3, func(f *fixture) { f.disk.RemoveAll(messageFile(1)) }, true},
		{"the newest messages are zeros", 3, func(f *fixture) { zero(f.disk, messageFile(1), 1000, 4096) }, true},
		{"an older file is empty", 6, func(f *fixture) { f.disk.WriteFile(messageFile(1), nil) }, false},
		{"a bit is wrong", 3, func(f *fixture) { f.disk.FlipBit(messageFile(1), 2000, 0) }, false},
	} {
		t.Run(row.name, func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.add(2, "")
				f.consumeBriefly(Group{}, succeed)
				f.add(row.messages-2, "")
				require.NoError(t, f.Close())
				row.damage(f)
				found := f.inspect(true)
				require.Len(t, found, 1)
				require.Equal(t, row.unknown, strings.Contains(found[0].Reason, "later offsets"), found[0].Reason)
				f.requireIntact()
			})
		})
	}
}

// A message that is larger than a segment gets a file that it fills exactly. Each Close and OpenLog
// then adds an empty record, until the file has no room for another.
func TestFullFileIsNotCutShort(t *testing.T) {
	for size := 5000; size < 5000+segment.RecordAlign; size++ {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			withLog(t, LogConfig{SegmentSize: 4099}, func(t *testing.T, f *fixture) {
				_, err := f.Append(t.Context(), "t", "", make([]byte, size))
				require.NoError(t, err)
				f.disk.SetCapacity(f.disk.Used())
				for range 3 {
					require.Error(t, f.tryAdd(""), "the disk is full")
					f.crashAndReopen()
					f.requireIntact()
				}
				require.Len(t, f.messages(Oldest), 1)
			})
		})
	}
}
