package pubsub_test

import (
	"bytes"
	"context"
	"flag"
	"io"
	"maps"
	"net/http"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

var backupKills = flag.Int("backup.kills", 6, "the `number` of kills during backups")

// A download is a backup, or the part of it that has arrived before a kill.
type download struct {
	known map[pubsub.Offset]event // the messages that were acknowledged or handled before the request
	data  []byte
	err   error
}

func fetchBackup(url string, h *history) (d download) {
	h.mu.Lock()
	d.known = maps.Clone(h.messages)
	h.mu.Unlock()
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Post(url, "application/json", strings.NewReader(`{"part":"jobs"}`))
	if d.err = err; err == nil {
		defer response.Body.Close()
		d.data, d.err = io.ReadAll(response.Body)
		assert.Equal(h.t, http.StatusOK, response.StatusCode)
	}
	return d
}

// One backup follows the other until the kill, while callers append, a group consumes, and retention deletes.
func TestBackupsOfALogThatIsKilled(t *testing.T) {
	dir, h := t.TempDir(), newHistory(t)
	drain(t, dir, h) // creates the group, for which retention keeps messages
	var restored, refused int
	var first pubsub.Offset
	for kills := 0; kills < *backupKills || first <= 1; kills++ {
		var downloads []download
		var fetching sync.WaitGroup
		fetched := make(chan struct{})
		runAndKill(t, h, os.Args[0], roleBackup, dir, func(line string) {
			if !strings.HasPrefix(line, "http://") {
				h.addLine(line)
				return
			}
			fetching.Go(func() {
				for err := error(nil); err == nil; {
					d := fetchBackup(line, h)
					// The check takes much longer than a backup, so only the latest ones stay.
					downloads, err = append(downloads[max(len(downloads)-2, 0):], d), d.err
					select {
					case fetched <- struct{}{}:
					default:
					}
				}
			})
		}, func(ctx context.Context) {
			h.waitForRandomPoint(ctx)
			select {
			case <-fetched:
			case <-ctx.Done():
			}
			h.waitForRandomPoint(ctx)
		})
		fetching.Wait()
		require.NoError(t, downloads[0].err)
		for _, d := range downloads {
			target := t.TempDir()
			if err := pubsub.RestoreLog(t.Context(), target, bytes.NewReader(d.data)); err != nil {
				require.Error(t, d.err, "a complete download is refused: %v", err)
				require.ErrorIs(t, err, pubsub.ErrCorrupt)
				left, _ := os.ReadDir(target)
				require.Empty(t, left)
				refused++
				continue
			}
			first = h.checkRestored(target, d.known)
			restored++
		}
	}
	t.Logf("%d backups were restored, and %d that a kill had interrupted were refused", restored, refused)
	h.check(dir)
}

// checkRestored compares a restored log with the history, and returns the first offset of its topic.
func (h *history) checkRestored(dir string, known map[pubsub.Offset]event) (first pubsub.Offset) {
	t, again := h.t, newHistory(h.t)
	damage, err := pubsub.VerifyLog(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, damage)
	drain(t, dir, again)
	broker, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
	require.NoError(t, err)
	defer broker.Close()

	found, dead := map[pubsub.Offset]event{}, map[pubsub.Offset]bool{}
	var last pubsub.Message
	for last, err = range broker.Read(t.Context(), topic, pubsub.Oldest) {
		require.NoError(t, err)
		found[last.Offset] = newEvent(stored, last)
	}
	for letter, err := range broker.DeadLetters(t.Context(), topic, group) {
		require.NoError(t, err)
		found[letter.Offset], dead[letter.Offset] = newEvent(stored, letter.Message), true
	}
	first, end := broker.Topics()[0].First, broker.Topics()[0].Next
	for offset, want := range known {
		if want.kind = stored; offset >= first || isPoison(offset) {
			require.Equal(t, want, found[offset])
		}
	}
	for offset := pubsub.Offset(1); offset < end; offset++ {
		require.True(t, h.handled[offset] || again.handled[offset], "offset %d is skipped", offset)
		require.Equal(t, isPoison(offset), dead[offset], "dead letter of offset %d", offset)
	}
	if last.Offset != 0 {
		offset, err := broker.Append(t.Context(), topic, last.Key, last.Value, pubsub.ID(last.Headers["parley.id"]))
		require.NoError(t, err)
		require.Equal(t, last.Offset, offset, "the id is forgotten")
	}
	return first
}
