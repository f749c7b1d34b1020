package replicate

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

func TestReplyExpiresWhileItsCallerFetchesDeltas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		delta := &record{kind: recordDelta, position: position{1, 1}, data: make([]byte, 2*pieceBytes)}
		d := &download{reply: largeReply{data: make([]byte, 2*pieceBytes)}, delta: delta}
		s := &Store[*crdt.GCounter]{downloads: map[string]*download{"b": d}}
		_, err := s.nextPiece("b", request{})
		require.NoError(t, err)
		for _, isKept := range []bool{true, true, false} {
			_, err := s.pieceOfDelta("b", request{delta: delta.position})
			require.NoError(t, err)
			time.Sleep(replyLifetime / 2)
			s.expireDownloads()
			require.Equal(t, isKept, d.reply.data != nil)
		}
		time.Sleep(replyLifetime)
		s.expireDownloads()
		require.Empty(t, s.downloads)
	})
}
