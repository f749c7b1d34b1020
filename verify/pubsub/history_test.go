package pubsub_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

// A history checks the events of all processes of one test.
type history struct {
	t       *testing.T
	changed chan struct{}

	mu           sync.Mutex
	messages     map[pubsub.Offset]event // the first event of each offset
	handled      map[pubsub.Offset]bool
	highest      map[[2]string]pubsub.Offset // by kind and key
	counts       map[string]int              // by kind
	acknowledged map[string]int              // by key
	wentBack     int                         // messages that were handled again after a later one of their key
}

func newHistory(t *testing.T) *history {
	return &history{
		t: t, changed: make(chan struct{}, 1), messages: map[pubsub.Offset]event{},
		handled: map[pubsub.Offset]bool{}, highest: map[[2]string]pubsub.Offset{}, counts: map[string]int{},
		acknowledged: map[string]int{},
	}
}

func (h *history) add(e event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if first, ok := h.messages[e.offset]; !ok {
		h.messages[e.offset] = e
	} else if first.key != e.key || first.id != e.id {
		h.t.Errorf("a message was lost or changed: first %+v, then %+v", first, e)
	}
	switch kindAndKey := [2]string{e.kind, e.key}; {
	case e.kind == stored:
	case e.offset >= h.highest[kindAndKey]:
		h.highest[kindAndKey] = e.offset
	case e.kind == handled && h.handled[e.offset]:
		h.wentBack++
	default:
		h.t.Errorf("out of order: %+v after offset %d", e, h.highest[kindAndKey])
	}
	if e.kind == handled {
		h.handled[e.offset] = true
	}
	if e.kind == appended {
		h.acknowledged[e.key]++
	}
	h.counts[e.kind]++
	select {
	case h.changed <- struct{}{}:
	default:
	}
}

// addLine adds an event that a child has printed.
func (h *history) addLine(line string) {
	var e event
	_, err := fmt.Sscan(line, &e.kind, &e.offset, &e.key, &e.id)
	assert.NoError(h.t, err, line)
	h.add(e)
}

func (h *history) acknowledgedJSON() string {
	h.mu.Lock()
	defer h.mu.Unlock()
	data, err := json.Marshal(h.acknowledged)
	require.NoError(h.t, err)
	return string(data)
}

func (h *history) count(kind string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.counts[kind]
}

// waitForRandomPoint returns after both the callers and the consumer have made progress.
func (h *history) waitForRandomPoint(ctx context.Context) {
	wantAppended, wantHandled := h.count(appended)+1+rand.N(4*callers), h.count(handled)+1+rand.N(4*callers)
	for h.count(appended) < wantAppended || h.count(handled) < wantHandled {
		select {
		case <-h.changed:
		case <-ctx.Done():
			return
		}
	}
	<-time.After(rand.N(time.Millisecond))
}

// drain opens the log and consumes until all messages are settled.
func drain(t *testing.T, dir string, h *history) {
	broker, err := pubsub.OpenLog(dir, pubsub.LogConfig{SegmentSize: 64 << 10})
	require.NoError(t, err)
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer func() { assert.NoError(t, broker.Close()) }()
	consumer.Go(func() { assert.ErrorIs(t, consume(t.Context(), broker, h.add), pubsub.ErrClosed) })
	require.Eventually(t, func() bool {
		status, err := broker.Status(t.Context(), topic, group)
		return err == nil && status.Unsettled() == 0
	}, timeout, 10*time.Millisecond)
}

// check compares the log with the history, and returns the first offset of the topic.
func (h *history) check(dir string) (first pubsub.Offset) {
	t := h.t
	t.Logf("between the kills: %d acknowledged, %d handled, %d repeated", h.counts[appended], len(h.handled), h.counts[handled]-len(h.handled))
	damage, err := pubsub.VerifyLog(t.Context(), dir)
	require.NoError(t, err)
	require.Empty(t, damage)
	drain(t, dir, h)
	broker, err := pubsub.OpenLog(dir, pubsub.LogConfig{})
	require.NoError(t, err)
	defer broker.Close()

	first = broker.Topics()[0].First
	end, ids := first, map[string]bool{}
	for m, err := range broker.Read(t.Context(), topic, pubsub.Oldest) {
		require.NoError(t, err)
		require.Equal(t, end, m.Offset)
		id := m.Headers["parley.id"]
		require.False(t, ids[id], "message %q is stored twice", id)
		ids[id] = id != ""
		h.add(newEvent(stored, m))
		end++
	}
	dead := map[pubsub.Offset]bool{}
	for letter, err := range broker.DeadLetters(t.Context(), topic, group) {
		require.NoError(t, err)
		require.False(t, dead[letter.Offset], "offset %d has two dead letters", letter.Offset)
		h.add(newEvent(stored, letter.Message))
		dead[letter.Offset] = true
	}
	for offset := pubsub.Offset(1); offset < end; offset++ {
		require.True(t, h.handled[offset], "offset %d was never handled", offset)
		require.Equal(t, isPoison(offset), dead[offset], "dead letter of offset %d", offset)
	}
	require.EqualValues(t, len(h.messages), end-1, "the end of the topic was lost")
	return first
}
