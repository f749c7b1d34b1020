package tcp

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
)

// After any withdrawals, a queue has the bytes and counts of one that never had those frames.
func TestWithdrawLeavesTheOtherFrames(t *testing.T) {
	var pool bufferPool
	body := make([]byte, 150_000)
	for seed := range uint64(50) {
		random, checksums, memory := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0, unlimitedMemory()
		got, want := newSendQueue(1<<30, checksums, &pool, memory), newSendQueue(1<<30, checksums, &pool, memory)
		withdrawn := random.Perm(20)[:random.IntN(21)]
		for id := range uint64(20) {
			queues := []*sendQueue{got, want}
			other := []kind{0, kindPing, kindOrderedMessage}[random.IntN(3)]
			for _, q := range queues {
				switch other {
				case kindPing:
					q.addControl(header{kind: other, id: id}, nil)
				case kindOrderedMessage:
					require.NoError(t, q.add(header{kind: other, id: id}, "s", nil))
				}
			}
			if slices.Contains(withdrawn, int(id)) {
				queues = queues[:1]
			}
			part := body[:random.IntN(len(body))>>random.IntN(8)]
			for _, q := range queues {
				if seed%4 < 2 {
					require.NoError(t, q.add(header{kind: kindRequest, id: id, metadata: body[:id]}, "s", part))
				} else {
					require.True(t, q.addResponse(header{kind: kindResponse, id: id}, part, usualPart, func() ([]byte, bool) { return part, true }))
				}
			}
		}
		for _, id := range withdrawn {
			require.True(t, got.withdraw(uint64(id)))
			require.False(t, got.withdraw(uint64(id)))
		}
		require.Equal(t, want.size(), got.size())
		wantBytes, wantCounts := drainQueue(want)
		gotBytes, gotCounts := drainQueue(got)
		require.True(t, slices.Equal(wantBytes, gotBytes), "seed %d", seed)
		require.Equal(t, wantCounts, gotCounts)
		require.Zero(t, [...]int{got.size(), got.control, got.calls, int(memory.used.Load())})
	}
}

func drainQueue(q *sendQueue) (written []byte, counts frameCounts) {
	for b, ok := q.take(); ok; b, ok = q.take() {
		written = append(written, b.bytes...)
		counts.addAll(b.frames)
		q.wrote(b)
	}
	return written, counts
}

func TestShortFramesKeepNoBuffersOfWithdrawnCalls(t *testing.T) {
	for _, order := range [][]uint64{{0, 1, 2, 3}, {3, 2, 1, 0}, {1, 3, 0, 2}} {
		q := newSendQueue(1<<30, false, new(bufferPool), unlimitedMemory())
		for id := range uint64(len(order)) {
			require.NoError(t, q.add(header{kind: kindRequest, id: id}, "s", make([]byte, 200_000)))
			q.addControl(header{kind: kindPing}, nil)
		}
		for _, id := range order {
			q.withdraw(id)
		}
		require.Len(t, q.buffers, 1)
	}
}
