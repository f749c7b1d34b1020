package pubsub

import (
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/segment"
)

func TestLostMarkersLoseNothing(t *testing.T) {
	withLog(t, LogConfig{MaxAge: time.Minute}, func(t *testing.T, f *fixture) {
		f.add(1, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		f.add(5, "")
		require.NoError(t, f.Close())
		for name, data := range contentsOf(f.disk) {
			if data == "" {
				require.NoError(t, f.disk.Remove(name))
			}
		}
		require.NoError(t, f.reopen())
		time.Sleep(5 * time.Minute)
		require.Len(t, f.consumeBriefly(Group{}, succeed), 5)
		require.Len(t, f.deadLetters(), 1)
	})
}

func TestFileThatComesBackLosesNothing(t *testing.T) {
	for _, name := range []string{messageFile(1), messageFile(2), filepath.Join("log", "t.messages", "g.journal", segment.Name(1))} {
		withLog(t, LogConfig{MaxAge: time.Minute}, func(t *testing.T, f *fixture) {
			f.consumeBriefly(Group{}, succeed)
			f.add(9, "")
			require.NoError(t, f.Close())
			require.NoError(t, f.disk.Rename(name, name+".away"))
			require.NoError(t, f.reopen())
			require.ErrorIs(t, f.Consume(t.Context(), "t", Group{Name: "g"}, succeed), ErrCorrupt)
			time.Sleep(5 * time.Minute)
			require.NoError(t, f.Close())
			require.NoError(t, f.disk.Rename(name+".away", name))
			require.NoError(t, f.reopen())
			require.Len(t, f.consumeBriefly(Group{}, succeed), 9)
		})
	}
}

func TestCrashAtEveryStepOfDeletingATopicLeavesAllOrNothing(t *testing.T) {
	for step, finished := 1, false; !finished; step++ {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, uint64(step), LogConfig{})
			defer func() { _ = f.Close() }()
			f.add(4, "")
			f.consumeBriefly(Group{}, failWith(errPoison))
			f.disk.CrashIn(step)
			finished = f.DeleteTopic(t.Context(), "t") == nil
			f.crashAndReopen()
			if finished || len(f.Topics()) == 0 {
				require.Empty(t, f.disk.Files())
				return
			}
			require.Len(t, f.messages(Oldest), 4)
			require.Len(t, f.deadLetters(), 4)
		})
	}
}

func TestTombstonesKeepTheirNamesAndSpareOtherFiles(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata/log")))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "t.messages", "g.dead", "notes"), nil, 0o600))
	for i, marker := range []string{"t.messages/g.group", "t.topic"} {
		require.NoError(t, os.Rename(filepath.Join(dir, marker), filepath.Join(dir, marker+"-deleted")))
		l, err := OpenLog(dir, LogConfig{})
		require.NoError(t, err)
		require.NoError(t, l.Close())
		require.Len(t, filesIn(t, dir), 4-2*i)
	}
	require.Equal(t, []string{"lock", "t.messages/g.dead/notes"}, filesIn(t, dir))
}

func TestDeleteTopicWhileItIsInUse(t *testing.T) {
	withLog(t, LogConfig{MaxTopics: 1, MaxBytes: 8 << 10, DropUnsettled: true}, func(t *testing.T, f *fixture) {
		var users sync.WaitGroup
		for range 4 {
			users.Go(func() {
				for range 20 {
					w := startWorker(f.Log, Group{}, succeed)
					assert.NoError(t, errors.Join(f.tryAdd(""), f.tryAdd("k")))
					if err := f.DeleteTopic(t.Context(), "t"); err != nil {
						assert.ErrorIs(t, err, ErrNotFound)
					}
					_ = w.stop()
				}
			})
		}
		users.Wait()
		f.add(1, "")
		require.Empty(t, f.inspect(false))
	})
}

func TestRetentionGoesOnIfATopicIsDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		warnings, output := io.Pipe()
		f := newFixture(t, 1, LogConfig{MaxAge: time.Minute, DropUnsettled: true, Logger: slog.New(slog.NewTextHandler(output, nil))})
		defer func() { _ = f.Close() }()
		f.consumeBriefly(Group{}, succeed)
		for _, topic := range []string{"t", "u", "v"} {
			_, err := f.Append(t.Context(), topic, "", nil)
			require.NoError(t, err)
		}
		_, err := warnings.Read(make([]byte, 1)) // retention now waits in its warning about "t"
		require.NoError(t, err)
		assert.NoError(t, f.DeleteTopic(t.Context(), "u"))
		require.NoError(t, warnings.Close())
		time.Sleep(time.Second)
		kept, err := collect(f.Read(t.Context(), "v", Oldest))
		require.NoError(t, err)
		require.Empty(t, kept)
	})
}

func TestRetentionKeepsDelayedMessages(t *testing.T) {
	withLog(t, LogConfig{MaxAge: time.Minute}, func(t *testing.T, f *fixture) {
		_, err := f.Append(t.Context(), "t", "", nil, DeliverAt(time.Now().Add(10*time.Minute)))
		require.NoError(t, err)
		f.add(5, "")
		require.Len(t, f.consumeBriefly(Group{}, succeed), 5)
		time.Sleep(10 * time.Minute)
		require.Equal(t, []string{"1/1"}, f.consumeBriefly(Group{}, succeed))
	})
}
