package quorum_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// A savesCounter counts how often its node saves the state.
type savesCounter struct {
	*quorum.Memory
	saves atomic.Int64
}

func (s *savesCounter) SaveState(state []byte) error {
	s.saves.Add(1)
	return s.Memory.SaveState(state)
}

func TestTheOnlyMemberRemovesTombstonesAndExpiredValues(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &savesCounter{Memory: quorum.NewMemory()}
		c := newCluster(t, quorum.Config{N: 1, Storage: disk, RepairInterval: 10 * time.Second}, "a").startAll("a")
		c.put("a", "kept", "v")
		_, err := c.stores["a"].PutUntil(t.Context(), "expired", []byte("v"), time.Now().Add(time.Minute), quorum.Version{})
		require.NoError(t, err)
		_, err = c.stores["a"].Delete(t.Context(), "deleted", c.put("a", "deleted", "v"))
		require.NoError(t, err)
		time.Sleep(3 * quorum.DefaultTombstoneLifetime)
		require.Equal(t, 1, disk.Len())
		require.Equal(t, "v", c.get("a", "kept"))
		require.Less(t, disk.saves.Load(), int64(100), "an idle node seldom saves its state")
	})
}

func TestTheOnlyMemberSurvivesAClockThatWasAhead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ahead atomic.Int64
		now := func() time.Time { return time.Now().Add(time.Duration(ahead.Load())) }
		c := newCluster(t, quorum.Config{N: 1, Now: now, RepairInterval: 10 * time.Second}, "a").startAll("a")
		c.put("a", "kept", "1")
		ahead.Store(int64(48 * time.Hour))
		time.Sleep(time.Minute)
		ahead.Store(0)
		for _, value := range []string{"2", "3"} {
			c.put("a", "new", value)
			time.Sleep(2 * time.Hour)
			require.Equal(t, value, c.get("a", "new"))
		}
		require.Equal(t, "1", c.get("a", "kept"))
	})
}
