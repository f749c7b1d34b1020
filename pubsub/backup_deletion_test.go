package pubsub

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/machine"
)

// Each job has a topic for its results, and the next job begins whenever the backup writes.
func TestBackupSucceedsBesideShortLivedTopics(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		job := 0
		results := func() string { return fmt.Sprint("z-results-", job) } // sorts after "t"
		beginJob := func() {
			job++
			_, err := f.Append(t.Context(), results(), "", []byte("done"))
			require.NoError(t, err)
		}
		_, err := f.Append(t.Context(), "t", "", make([]byte, MaxValue))
		require.NoError(t, err)
		beginJob()
		want := describeContents(t, f.Log)
		w := &hookedWriter{before: func() {
			time.Sleep(20 * time.Second)
			require.NoError(t, f.DeleteTopic(t.Context(), results()))
			beginJob()
		}}
		require.NoError(t, f.Backup(t.Context(), w))
		require.Greater(t, job, 2)
		require.Equal(t, want, describeContents(t, restored(t, w.data.Bytes()).Log))
	})
}

// A hookedContext calls a function in Err, which a backup asks before each list of the topics.
type hookedContext struct {
	context.Context
	before func()
}

func (c hookedContext) Err() error {
	c.before()
	return c.Context.Err()
}

// The message moves to another topic, and its old topic is replaced. The first two points are within the cut.
func TestBackupHasAReplacedTopicOnceAndLosesNoMovedMessage(t *testing.T) {
	after, before := map[string]string{"archive": "payment", "inbox": "another"}, map[string]string{"inbox": "payment"}
	for point, want := range []map[string]string{after, after, before} {
		t.Run(fmt.Sprint("point ", point), func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				files := f.countOpenFiles()
				add := func(topic, value string) {
					_, err := f.Append(t.Context(), topic, "", []byte(value))
					require.NoError(t, err)
				}
				add("inbox", "payment")
				calls := 0
				var backup bytes.Buffer
				require.NoError(t, f.Backup(hookedContext{t.Context(), func() {
					if calls++; calls == point+1 {
						add("archive", "payment")
						require.NoError(t, f.DeleteTopic(t.Context(), "inbox"))
						add("inbox", "another")
					}
				}}, &backup))
				require.Zero(t, files.open.Load())
				r, got := restored(t, backup.Bytes()), map[string]string{}
				for _, topic := range r.Topics() {
					for m, err := range r.Read(t.Context(), topic.Name, Oldest) {
						require.NoError(t, err)
						got[topic.Name] += string(m.Value)
					}
				}
				require.Equal(t, want, got)
			})
		})
	}
}

// An openHookDisk calls a function once, before the next file is opened.
type openHookDisk struct {
	disk.Tree
	before func()
}

func (d *openHookDisk) Open(name string) (disk.File, error) {
	if before := d.before; before != nil {
		d.before = nil
		before()
	}
	return d.Tree.Open(name)
}

func TestBackupThatOpensAFileOfASuccessorReadsTheKeptOne(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		d := &openHookDisk{Tree: f.disk}
		require.NoError(t, f.Close())
		require.NoError(t, f.reopenOn(d))
		f.add(2, "first")
		want := f.messages(Oldest)
		backup, err := f.backupDuring(func() {
			d.before = func() {
				require.NoError(t, f.DeleteTopic(t.Context(), "t"))
				f.add(2, "second")
			}
		})
		require.NoError(t, err)
		require.Equal(t, "second", f.messages(Oldest)[0].Key)
		require.Equal(t, want, restored(t, backup).messages(Oldest))
	})
}

// A renamingDisk removes files as a client of NFS does: one that is open gets another name until it is closed.
type renamingDisk struct {
	disk.Tree
	mu   sync.Mutex
	open map[string]int
}

type renamingFile struct {
	disk.File
	closed func()
}

func (f renamingFile) Close() error { defer f.closed(); return f.File.Close() }

func hiddenName(name string) string {
	return filepath.Join(filepath.Dir(name), ".nfs"+filepath.Base(name)+"0")
}

func (d *renamingDisk) Open(name string) (disk.File, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	f, err := d.Tree.Open(name)
	if err != nil {
		return nil, err
	}
	d.open[name]++
	return renamingFile{f, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.open[name]--; d.open[name] == 0 {
			_ = d.Tree.Remove(hiddenName(name))
		}
	}}, nil
}

func (d *renamingDisk) Remove(name string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.open[name] > 0 {
		return d.Rename(name, hiddenName(name))
	}
	return d.Tree.Remove(name)
}

func TestBackupGivesWayToADeletionOnNFS(t *testing.T) {
	for name, remove := range map[string]func(context.Context, *Log) error{
		"topic": func(ctx context.Context, l *Log) error { return l.DeleteTopic(ctx, "t") },
		"group": func(ctx context.Context, l *Log) error { return l.DeleteGroup(ctx, "t", "g") },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				parts := machine.Of(nil)
				parts.Disk = &renamingDisk{Tree: parts.Disk, open: map[string]int{}}
				l, err := openLog(parts, t.TempDir(), LogConfig{SegmentSize: 4 << 10})
				require.NoError(t, err)
				defer l.Close()
				f := &fixture{Log: l, t: t}
				f.add(1, "")
				f.consumeBriefly(Group{}, failWith(errPoison))
				backup, err := f.backupDuring(func() { require.NoError(t, remove(t.Context(), l)) })
				require.ErrorIs(t, err, errBackupFiles)
				requireRefused(t, backup)
				f.add(1, "")
				require.NotEmpty(t, f.consumeBriefly(Group{}, succeed))
				require.NoError(t, l.Backup(t.Context(), io.Discard))
			})
		})
	}
}
