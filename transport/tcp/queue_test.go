package tcp

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A testedQueue counts the starts of writers. The test itself does their work.
type testedQueue struct {
	*sendQueue
	starts int
}

func newTestedQueue() *testedQueue {
	return &testedQueue{sendQueue: newSendQueue(1<<20, false, new(bufferPool), unlimitedMemory())}
}

func (q *testedQueue) connect() { q.allowWriter(func() { q.starts++ }) }

func (q *testedQueue) addPing(t *testing.T) {
	require.True(t, q.addControl(header{kind: kindPing}, nil))
}

func (q *testedQueue) addRequest(t *testing.T) {
	require.NoError(t, q.add(header{kind: kindRequest, id: 1}, "s", nil))
}

func (q *testedQueue) writeOnce(t *testing.T) {
	require.True(t, q.wait())
	b, ok := q.take()
	require.True(t, ok)
	q.wrote(b)
}

func TestQueueHasAWriterWheneverFramesWait(t *testing.T) {
	for name, test := range map[string]func(*testing.T, *testedQueue){
		"a frame from before the connection": func(t *testing.T, q *testedQueue) {
			q.addRequest(t)
			q.close()
			require.False(t, isClosed(q.drained))
			q.connect()
			require.Equal(t, 1, q.starts)
			q.writeOnce(t)
			require.False(t, isClosed(q.drained))
			require.False(t, q.wait())
			require.True(t, isClosed(q.drained))
		},
		"a frame just before the writer would end": func(t *testing.T, q *testedQueue) {
			q.connect()
			q.addPing(t)
			q.writeOnce(t)
			q.addRequest(t)
			q.writeOnce(t)
			require.Equal(t, 1, q.starts)
		},
		"a frame just after the writer has ended": func(t *testing.T, q *testedQueue) {
			q.connect()
			q.addPing(t)
			q.writeOnce(t)
			require.False(t, q.wait())
			q.addRequest(t)
			require.Equal(t, 2, q.starts)
		},
		"a frame after a withdrawn one": func(t *testing.T, q *testedQueue) {
			q.connect()
			q.addRequest(t)
			require.True(t, q.withdraw(1))
			require.False(t, q.wait())
			q.addRequest(t)
			require.Equal(t, 2, q.starts)
		},
		"a frame while the writer waits after data": func(t *testing.T, q *testedQueue) {
			q.connect()
			q.addRequest(t)
			q.writeOnce(t)
			hasFrames := make(chan bool)
			go func() { hasFrames <- q.wait() }()
			synctest.Wait()
			q.addRequest(t)
			require.True(t, <-hasFrames)
			require.Equal(t, 1, q.starts)
		},
		"no frame": func(t *testing.T, q *testedQueue) {
			q.connect()
			q.close()
			require.True(t, isClosed(q.drained))
			q.closeAndDiscard()
			q.addPing(t)
			require.Zero(t, q.starts)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, newTestedQueue()) })
		})
	}
}
