package quorum_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

const tombstoneLifetime = 20 * time.Second

func (c *world) putUntil(via, key, value string, lifetime time.Duration) error {
	_, err := c.stores[via].PutUntil(c.T().Context(), key, []byte(value), time.Now().Add(lifetime), quorum.Version{})
	return err
}

func (c *world) requireRecords(want int) {
	c.T().Helper()
	for _, name := range abc {
		require.Equal(c.T(), want, c.storages[name].Len(), name)
	}
}

func TestAValueExpiresAndFreesItsSpace(t *testing.T) {
	simulate(t, quorum.Config{TombstoneLifetime: tombstoneLifetime, RepairInterval: 500 * time.Millisecond}, func(t *testing.T, c *world) {
		deadline := time.Now().Add(3 * tombstoneLifetime)
		for _, k := range []string{"expires", "replaced"} {
			require.NoError(t, c.putUntil("a", k, "v", time.Until(deadline)))
		}
		c.put("b", "replaced", "stays")
		c.wait(time.Until(deadline) - time.Second)
		value, err := c.stores["b"].Get(t.Context(), "expires")
		require.NoError(t, err)
		require.Equal(t, "v", text(value.Siblings))
		require.True(t, deadline.Equal(value.Expires))

		c.wait(time.Second)
		require.Empty(t, c.get("c", "expires"))
		require.Equal(t, []string{"replaced"}, c.list("c", quorum.Range{}))
		c.wait(tombstoneLifetime * 3 / 2)
		c.requireRecords(1)
		require.EqualValues(t, 1, c.nodes["a"].Stats().ExpiredRemoved)
		require.Equal(t, "stays", c.get("c", "replaced"))
	})
}

func TestAnOlderValueDoesNotReturnAfterExpiry(t *testing.T) {
	simulate(t, quorum.Config{TombstoneLifetime: tombstoneLifetime}, func(t *testing.T, c *world) {
		c.put("a", "k", "old")
		c.wait(time.Second)
		c.stop("c", false)
		backup := c.backup("c")
		c.join("client") // never hears from c
		require.NoError(t, c.putUntil("client", "k", "new", time.Second))
		c.wait(3 * tombstoneLifetime)
		c.restart("c")
		require.Empty(t, c.get("c", "k"))
		c.wait(2 * tombstoneLifetime)
		c.requireRecords(0)

		c.startWith(map[string]*quorum.Memory{"c": backup}, "c")
		require.Empty(t, c.get("c", "k"))
		c.wait(10 * time.Second)
		c.requireRecords(0)
	})
}

func TestWrongClocksRemoveNoValueBeforeItsDeadline(t *testing.T) {
	simulate(t, quorum.Config{TombstoneLifetime: tombstoneLifetime}, func(t *testing.T, c *world) {
		const year = 365 * 24 * time.Hour
		var ofA, ofAll atomic.Int64
		c.skew = func(name string) time.Duration {
			if name == "a" {
				return time.Duration(ofA.Load() + ofAll.Load())
			}
			return time.Duration(ofAll.Load())
		}
		c.startWith(nil, abc...)
		c.ready(abc...)
		require.NoError(t, c.putUntil("b", "k", "v", time.Hour))
		ofA.Store(int64(year))
		c.wait(2 * tombstoneLifetime)
		c.requireRecords(1)

		ofA.Store(0)
		ofAll.Store(int64(year)) // leaves the marks in the future
		c.wait(10 * time.Second)
		ofAll.Store(0)
		require.NoError(t, c.putUntil("b", "k", "later", 4*tombstoneLifetime))
		c.wait(3 * tombstoneLifetime)
		require.Equal(t, "later", c.get("a", "k"))
		c.wait(2 * tombstoneLifetime)
		c.requireRecords(0)
	})
}

func TestPutUntilNeedsStoragesThatKeepDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{}, abc...)
		c.storages["c"] = struct{ quorum.Storage }{quorum.NewMemory()}
		c.startAll(abc...)
		for _, name := range abc {
			_, err := c.stores[name].PutUntil(t.Context(), "k", nil, time.Now().Add(time.Hour), quorum.Version{})
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.ErrorContains(t, err, "KeepsExpires: c")
		}
		require.Equal(t, "(none)", c.get("a", "k"))
	})
}

func TestDeadlinesAtTheLimits(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		_, err := c.stores["a"].PutUntil(t.Context(), "k", nil, time.Time{}, quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrInvalid)
		for year, want := range map[int]string{1000: "", 1970: "", 2115: "v", 2117: "v", 9999: "v"} {
			_, err := c.stores["a"].PutUntil(t.Context(), "k", []byte("v"), time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC), quorum.Version{})
			require.NoError(t, err)
			require.Equal(t, want, c.get("b", "k"), year)
		}
	})
}
