package pubsub

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
)

func byTenant(g Group) Group {
	g.TenantSeparator = "/"
	return g
}

// drawTenants returns a TenantSeparator and a MaxPerTenant, or neither. If the keys are numbers,
// "1" gives several of them one tenant, and the other separators give each its own.
func drawTenants(r *rand.Rand) (separator string, limit int) {
	if r.IntN(2) == 0 {
		return "", 0
	}
	return pickOne(r, "/", "1", "a"), pickOne(r, 0, 0, 1, 3)
}

func (f *fixture) addKeys(n, size int, key func(int) string, headers ...Header) {
	f.t.Helper()
	for i := 0; i < n; {
		var records []Record
		for ; i < n && len(records) < min(1000, 1<<20/max(size, 1)); i++ {
			records = append(records, Record{Key: key(i), Value: make([]byte, size), Headers: headers})
		}
		_, err := f.AppendBatch(f.t.Context(), "t", records)
		require.NoError(f.t, err)
	}
}

func ownKey(i int) string { return fmt.Sprint("acme/", i) }

func TestDueMessagesKeepTheirOrderThroughAShortageOfDescriptors(t *testing.T) {
	withUnreadableDisk(t, func(t *testing.T, f *fixture, d *unreadableDisk) {
		due := DeliverAt(time.Now().Add(time.Minute))
		add := func(n int) { f.addKeys(n, 0, func(int) string { return "acme/a" }, due) }
		add(3)
		w := startWorker(f.Log, byTenant(Group{}), succeed)
		defer w.stop()
		time.Sleep(59 * time.Second)
		d.fail(syscall.EMFILE)
		time.Sleep(2 * time.Second)
		add(3)
		d.heal()
		require.Equal(t, []string{"1/1", "2/1", "3/1", "4/1", "5/1", "6/1"}, w.after(time.Second))
	})
}

func TestLinesLeaveRoomForTheWindowOnAFullDisk(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 32 << 10}, func(t *testing.T, f *fixture) {
		f.consumeBriefly(Group{}, succeed)
		f.addKeys(20_000, 0, ownKey)
		f.leaveFree(150 << 10)
		w := startWorker(f.Log, byTenant(Group{Concurrent: 200}), hang)
		defer w.stop()
		require.Len(t, w.after(time.Second), 200)
	})
}

func TestLineOfABusyKeyFitsTheClaim(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 32 << 10}, func(t *testing.T, f *fixture) {
		f.consumeBriefly(Group{}, succeed)
		f.addKeys(12_000, 0, func(int) string { return "acme/a" })
		f.consumeBriefly(byTenant(Group{}), hang) // sorts them while the disk has room
		f.leaveFree(200 << 10)
		f.crashAndReopen()
		w := startWorker(f.Log, byTenant(Group{Concurrent: 2}), succeed)
		seen := w.after(time.Second)
		require.Equal(t, context.Canceled, w.stop())
		require.Equal(t, 12_000, len(seen))
	})
}

type openCountingDisk struct {
	disk.Tree
	opens atomic.Int64
}

func (d *openCountingDisk) Open(name string) (disk.File, error) {
	d.opens.Add(1)
	return d.Tree.Open(name)
}

func TestFirstDeliveryDoesNotWaitForTheWholeBacklog(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 4 << 20}, func(t *testing.T, f *fixture) {
		require.NoError(t, f.Close())
		d := &openCountingDisk{Tree: f.disk}
		require.NoError(t, f.reopenOn(d))
		f.addKeys(200, 500<<10, ownKey) // each read gets one message
		f.addKeys(1, 0, func(int) string { return "small/1" })
		before := d.opens.Load()
		var reads atomic.Int64
		w := startWorker(f.Log, byTenant(Group{}), func(context.Context, Message) error {
			reads.CompareAndSwap(0, d.opens.Load()-before)
			time.Sleep(time.Second)
			return nil
		})
		defer w.stop()
		require.True(t, slices.Contains(w.after(5*time.Second), "201/1"))
		require.Less(t, reads.Load(), int64(150))
	})
}

func TestChangeOfTheJournalsVersionSurvivesAPowerCutAtEveryStep(t *testing.T) {
	for step := 1; step <= 30; step++ {
		t.Run(fmt.Sprint(step), func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.consumeBriefly(Group{}, succeed)
				f.addKeys(10, 0, ownKey)
				f.disk.CrashIn(step)
				_ = f.tryConsume(byTenant(Group{}), hang)
				f.crashAndReopen()
				require.Equal(t, 10, f.finishGroup())
			})
		})
	}
}

// Due messages are spread over the topic, so each can cost the read of a whole block.
func TestFirstDeliveryDoesNotWaitForAllDueMessages(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 4 << 20}, func(t *testing.T, f *fixture) {
		records := make([]Record, 30_000) // twice what a cursor keeps
		for i, due := range rand.New(rand.NewPCG(1, 1)).Perm(len(records)) {
			at := DeliverAt(time.Now().Add(time.Hour + time.Duration(due)))
			records[i] = Record{Key: ownKey(i), Value: make([]byte, 500), Headers: []Header{at}}
		}
		_, err := f.AppendBatch(t.Context(), "t", records)
		require.NoError(t, err)
		f.consumeBriefly(byTenant(Group{}), hang)
		require.Equal(t, len(records), f.status().Delayed)
		time.Sleep(2 * time.Hour)
		w := startWorker(f.Log, byTenant(Group{}), hang)
		defer w.stop()
		require.Len(t, w.after(time.Millisecond), 1)
		require.Greater(t, f.status().Delayed, 10_000)
	})
}

func TestLinesLeaveTheMarginOfAFullDisk(t *testing.T) {
	withLog(t, LogConfig{SegmentSize: 64 << 10}, func(t *testing.T, f *fixture) {
		f.disk.SetCapacity(16 << 20)
		g := byTenant(Group{Concurrent: 16})
		f.consumeBriefly(g, succeed)
		records := slices.Repeat([]Record{{Value: make([]byte, 100)}}, 500)
		for {
			if _, err := f.AppendBatch(t.Context(), "t", records); err != nil {
				require.ErrorIs(t, err, syscall.ENOSPC)
				break
			}
		}
		w := startWorker(f.Log, g, func(_ context.Context, m Message) error {
			if time.Sleep(time.Second); m.Offset%10 == 0 {
				return errPoison
			}
			return nil
		})
		defer w.stop()
		time.Sleep(300*time.Second + time.Millisecond)
		require.Equal(t, 480, f.status().DeadLetters)
	})
}
