package pebble

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum/internal/hashtree"
)

func TestTheDiskAnswersForKeysThatDoNotFitIntoTheCache(t *testing.T) {
	s := openIn(t, vfs.NewMem())
	require.NoError(t, s.entries.free())
	s.entries = newEntryCache(0) // one set for all keys
	s.startLoadingEntries()
	for round := range 3 {
		inParallel(t, 200, func(i int) error {
			if (i+round)%3 == 0 {
				return s.Delete(key(i))
			}
			return s.Put(key(i), record(key(round)))
		})
	}
	requireIndexMatchesRecords(t, s, rand.New(rand.NewPCG(1, 0)))
}

func TestTheCacheKnowsAllKeysAfterARestart(t *testing.T) {
	const keys = 2500 // several pages
	files := vfs.NewMem()
	s := openIn(t, files)
	inParallel(t, keys, func(i int) error { return s.Put(key(i), record("old")) })
	require.NoError(t, s.Close())
	s = openIn(t, files)
	inParallel(t, keys/2, func(i int) error { return s.Put(key(i), record("new")) }) // while the cache loads
	s.loading.Wait()
	for i := range 2 * keys {
		r, err := s.readRecord(key(i))
		require.NoError(t, err)
		e, err := s.entries.get(key(i), func() (hashtree.Entry, error) { panic("the cache lacks " + key(i)) })
		require.NoError(t, err)
		require.Equal(t, entryOf(key(i), r), e)
	}
}

func TestTheCacheDropsAnEntryThatAWriteHasOvertaken(t *testing.T) {
	c, old, written := newEntryCache(0), entryOf("k", record("old")), entryOf("k", record("new"))
	_, err := c.get("k", func() (hashtree.Entry, error) {
		c.set("k", written)
		return old, nil
	})
	require.NoError(t, err)
	e, err := c.get("k", nil)
	require.NoError(t, err)
	require.Equal(t, written, e)
}

func TestTheCacheKeepsNearlyAllKeysWithTheDefaultBytesForEach(t *testing.T) {
	const keys, share = 50_000, 20 // of a million keys, and of the default size
	bytes, _ := Config{}.splitCache()
	c := newEntryCache(bytes / share)
	for i := range keys {
		c.set(key(i), hashtree.Entry{Key: key(i)})
	}
	missing := 0
	for i := range keys {
		if _, known := c.find(c.locate(key(i))); !known {
			missing++
		}
	}
	require.Less(t, missing, keys*15/1000)
	require.NoError(t, c.free())
}

func TestAnOverfullCacheDeniesNoRecordAndStillKnowsMostAbsentKeys(t *testing.T) {
	c := newEntryCache(int64(500 * setBytes))
	c.loaded.Store(true)
	keys := c.capacity() * 11 / 10
	for i := range keys {
		c.set(key(i), hashtree.Entry{Key: key(i)})
	}
	unknown := 0
	for i := range keys {
		require.True(t, c.mayHave(key(i)))
		if c.mayHave(key(keys + i)) {
			unknown++
		}
	}
	require.Less(t, unknown, keys/2)
	require.NoError(t, c.free())
}

func TestReadsOfAbsentKeysEvictAtMostOneRecordOfASet(t *testing.T) {
	c := newEntryCache(0) // one set
	c.loaded.Store(true)
	const keys = 3 * slotsPerSet
	for i := range keys {
		c.set(key(i), hashtree.Entry{Key: key(i)})
	}
	for i := range 1000 {
		_, err := c.get(key(keys+i), func() (hashtree.Entry, error) { return hashtree.Entry{}, nil })
		require.NoError(t, err)
	}
	cached := 0
	for i := range keys {
		require.True(t, c.mayHave(key(i)))
		if _, known := c.find(c.locate(key(i))); known {
			cached++
		}
	}
	require.Equal(t, slotsPerSet-1, cached)
	require.NoError(t, c.free())
}
