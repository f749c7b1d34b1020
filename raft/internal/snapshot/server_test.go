package snapshot

import (
	"bytes"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/peer"
)

// A testSource is a Server with a storage that counts its open readers.
type testSource struct {
	Server
	newest   uint64 // the index of the snapshot; its term is 1
	contents []byte
	readers  atomic.Int32
}

type testReader struct {
	*bytes.Reader
	index   uint64
	readers *atomic.Int32
}

func (r testReader) Info() core.SnapshotInfo {
	return core.SnapshotInfo{Index: r.index, Term: 1, Membership: core.Membership{Voters: []string{"b"}}}
}

func (r testReader) Close() error {
	r.readers.Add(-1)
	return nil
}

// newSource returns a source with a snapshot at index 1. After the test, no reader may be open.
func newSource(t *testing.T, contents []byte) *testSource {
	s := &testSource{newest: 1, contents: contents}
	s.Workers = new(sync.WaitGroup)
	s.OpenNewest = func() (Reader, error) {
		s.readers.Add(1)
		return testReader{bytes.NewReader(s.contents), s.newest, &s.readers}, nil
	}
	t.Cleanup(func() {
		s.Close()
		require.Zero(t, s.openReaders())
	})
	return s
}

func (s *testSource) openReaders() int {
	s.Workers.Wait()
	return int(s.readers.Load())
}

func (s *testSource) request(now time.Duration, index, offset uint64) error {
	_, err := s.Piece(now, peer.PieceRequest{Index: index, Term: 1, Offset: offset}, func(uint64) {})
	return err
}

func TestServerKeepsTheLastUsedSnapshotsOpen(t *testing.T) {
	s := newSource(t, contentsOf(t, nil))
	for s.newest = 1; s.newest <= maxOpen+1; s.newest++ {
		require.NoError(t, s.request(0, s.newest, 0))
		require.NoError(t, s.request(0, 1, 0), "a follower is still copying the first snapshot")
	}
	require.ErrorIs(t, s.request(0, 2, 0), peer.ErrNoSnapshot)
	require.ErrorIs(t, s.request(0, 1, 1000), ErrDamaged)
	require.Equal(t, maxOpen, s.openReaders())
}

func TestServerClosesIdleSnapshotsUnlessTheyAreHeld(t *testing.T) {
	s := newSource(t, contentsOf(t, nil))
	for s.newest = 1; s.newest <= 3; s.newest++ {
		require.NoError(t, s.request(time.Duration(s.newest), s.newest, 0))
	}
	s.CloseIdle(13, 10, func(index uint64) bool { return index == 1 })
	require.NoError(t, s.request(13, 1, 0))
	require.ErrorIs(t, s.request(13, 2, 0), peer.ErrNoSnapshot)
	require.NoError(t, s.request(13, 3, 0))
}

func TestServerClosesASnapshotAfterItsLastRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSource(t, contentsOf(t, nil))
		_, err := s.Piece(0, peer.PieceRequest{}, func(index uint64) {
			require.EqualValues(t, 1, index, "index 0 means the newest")
			s.Close()
			synctest.Wait()
			require.EqualValues(t, 1, s.readers.Load())
		})
		require.NoError(t, err)
		require.ErrorIs(t, s.request(0, 1, 0), peer.ErrClosed)
	})
}

func TestServerVerifiesASnapshotThatIsCopiedAgain(t *testing.T) {
	s := newSource(t, contentsOf(t, make([]byte, 2*PieceSize)))
	var damage error
	s.OnUnreadable = func(_ time.Duration, err error) { damage = err }
	request := func(offsets ...uint64) {
		for _, offset := range offsets {
			require.NoError(t, s.request(0, 1, offset))
			s.Workers.Wait()
		}
	}
	request(0, PieceSize, 2*PieceSize, 0)
	require.NoError(t, damage)

	s.contents[PieceSize]++
	request(0, PieceSize, 0)
	require.NoError(t, damage, "no copy has reached the end since the last check")
	request(2*PieceSize, 0)
	require.ErrorIs(t, damage, ErrDamaged)
	require.Zero(t, s.openReaders())
}

// A response with a piece has less than 64 KiB.
func TestPiecesFitIntoACall(t *testing.T) {
	m := core.Membership{Voters: []string{"a", "b", "c"}}
	form, _ := m.AppendBinary(nil)
	response := peer.AppendResponse(nil, bytes.Repeat([]byte{1}, PieceSize+len(form)+20), nil)
	require.Less(t, len(response), 64<<10)
}
