package pubsub

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub/internal/store"
)

// requireNoBlocks checks that the group keeps nothing in memory that it has read from files.
func (f *fixture) requireNoBlocks() {
	f.t.Helper()
	g := f.allTopics()[0].allGroups()[0]
	g.mu.Lock()
	defer g.mu.Unlock()
	require.True(f.t, assert.ObjectsAreEqual(store.Cursor{Store: g.topic.messages}, g.messageCursor), "blocks of messages")
	require.True(f.t, assert.ObjectsAreEqual(store.Cursor{Store: g.letters}, g.letterCursor), "blocks of dead letters")
}

func TestGroupThatWaitsForALaterMessageKeepsNoBlocks(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		_, err := f.Append(t.Context(), "t", "", nil, DeliverAt(time.Now().Add(time.Minute)))
		require.NoError(t, err)
		f.add(5, "")
		w := startWorker(f.Log, Group{}, func(_ context.Context, m Message) error {
			if m.Offset == 2 {
				return Postpone(nil, time.Minute)
			}
			return nil
		})
		defer w.stop()
		require.Len(t, w.after(time.Second), 5)
		f.requireNoBlocks()
		require.ElementsMatch(t, []string{"1/1", "2/1"}, w.after(time.Minute))
		f.requireNoBlocks()
	})
}

func TestGroupWithoutConsumersKeepsNoBlocks(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.add(2, "")
		f.consumeBriefly(Group{}, failWith(errPoison))
		f.add(5, "")
		f.consumeBriefly(Group{}, hang)
		f.requireNoBlocks()
		require.Len(t, f.deadLetters(), 2)
		f.requireNoBlocks()
	})
}
