package blocklog

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestOnlyFlushedAndForcedWritesAreDurable(t *testing.T) {
	plain := Write{0, []byte("plain")}
	forced := Write{PageSize, []byte("forced")}
	cuts, err := Cuts([]Event{
		{Mark: Mark("n", 0)},
		{Write: plain},
		{Write: forced, Flush: true, FUA: true},
		{Mark: Mark("n", 1)},
		{Write: Write{0, []byte("after the flush")}, Flush: true},
		{Mark: endMark},
	})
	require.NoError(t, err)
	require.Equal(t, []Cut{
		{Event: 2, Acknowledged: Counters{}, Reached: Counters{}},
		{Event: 2, Acknowledged: Counters{}, Reached: Counters{}, Unflushed: []Write{plain}},
		{Event: 2, Acknowledged: Counters{}, Reached: Counters{}, Durable: []Write{plain}},
		{Event: 6, Acknowledged: Counters{"n": 1}, Reached: Counters{}, Durable: []Write{plain, forced}},
	}, cuts)
}

func TestDecreasingCounterIsALoss(t *testing.T) {
	_, err := Cuts([]Event{{Mark: Mark("n", 2)}, {Mark: Mark("n", 1)}, {Mark: Mark("n", 2)}})
	require.ErrorIs(t, err, ErrLost)
}

func TestUnsyncedMarksMayDecreaseAndLimitTheirCounter(t *testing.T) {
	unsynced := []Event{{Mark: Mark(Unsynced("n"), 3)}, {Mark: Mark(Unsynced("n"), 2)}}
	cuts, err := Cuts(append(unsynced, Event{Mark: Mark("n", 1)}))
	require.NoError(t, err)
	require.Equal(t, []Cut{{Event: 3, Acknowledged: Counters{"n": 1}, Reached: Counters{"n": 3}}}, cuts)

	_, err = Cuts(append(unsynced, Event{Mark: Mark("n", 3)}))
	require.NoError(t, err)
	_, err = Cuts(append(unsynced, Event{Mark: Mark("n", 4)}))
	require.ErrorIs(t, err, ErrSkipped)
}

func TestRecordingNeedsAnAcknowledgement(t *testing.T) {
	_, err := Cuts([]Event{{Mark: Mark("n", 0)}, {Flush: true}})
	require.ErrorContains(t, err, "no acknowledgement")
}

func TestTearKeepsSomePartsInTheirPlaces(t *testing.T) {
	source := rand.NewChaCha8([32]byte{})
	disk := make([]byte, 200*PageSize)
	source.Read(disk)
	writes := []Write{{0, disk[:PageSize]}, {PageSize, disk[PageSize:]}}
	sizes := map[int]bool{}
	for range 10 {
		kept := 0
		for _, part := range Tear(writes, rand.New(source)) {
			require.Equal(t, disk[part.Offset:][:len(part.Data)], part.Data)
			if part.Offset < PageSize {
				require.Len(t, part.Data, PageSize, "the superblock is torn")
			}
			sizes[len(part.Data)] = true
			kept += len(part.Data)
		}
		require.Less(t, kept, len(disk))
	}
	require.Equal(t, map[int]bool{SectorSize: true, PageSize: true}, sizes)
}
