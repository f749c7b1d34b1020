package pebble

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

// A cluster has the members a and b on Pebble, and c with its index in memory.
type cluster struct {
	t        *testing.T
	config   quorum.Config
	network  *mem.Network
	storages map[string]quorum.Storage
	stores   map[string]*quorum.Store
	stop     map[string]func()
}

func nodes(names string) (all []ring.Node) {
	for _, name := range names {
		all = append(all, ring.Node{Name: string(name)})
	}
	return all
}

func startCluster(t *testing.T, config quorum.Config) *cluster {
	var err error
	config.Ring, err = ring.New(ring.Config{}, nodes("abc")...)
	require.NoError(t, err)
	config.Timeout, config.RepairInterval = time.Minute, 50*time.Millisecond
	c := &cluster{t, config, mem.NewNetwork(), map[string]quorum.Storage{}, map[string]*quorum.Store{}, map[string]func(){}}
	c.start("a", mustOpen(t, t.TempDir()))
	c.start("b", mustOpen(t, t.TempDir()))
	c.start("c", quorum.NewMemory())
	c.waitUntilEqual("abc")
	return c
}

func (c *cluster) start(name string, storage quorum.Storage) {
	transport, err := c.network.Join(name)
	require.NoError(c.t, err)
	config := c.config
	config.Transport, config.Storage = transport, storage
	store, err := quorum.Start(config)
	require.NoError(c.t, err)
	c.storages[name], c.stores[name], c.stop[name] = storage, store, func() { _, _ = store.Close(), transport.Close() }
	c.t.Cleanup(c.stop[name])
}

// restart lets edit change the directory of a node while it is down.
func (c *cluster) restart(name string, edit func(dir string)) {
	c.stop[name]()
	s := c.storages[name].(*Storage)
	require.NoError(c.t, s.Close())
	edit(s.dir)
	c.start(name, mustOpen(c.t, s.dir))
}

func (c *cluster) eventually(what string, condition func() bool) {
	c.t.Helper()
	require.Eventually(c.t, condition, time.Minute, 5*time.Millisecond, what)
}

func (c *cluster) waitUntilEqual(names string) {
	c.t.Helper()
	for _, name := range names {
		store := c.stores[string(name)]
		c.eventually("the sums are equal", func() bool {
			return store.Repair(context.Background()) == nil && store.Status().Ready &&
				!slices.ContainsFunc(store.Status().Peers, func(p quorum.PeerStatus) bool { return !p.Equal })
		})
	}
}

func (c *cluster) putKeys(n int) {
	inParallel(c.t, n, func(i int) error {
		_, err := c.stores["c"].Put(c.t.Context(), key(i), []byte(key(i)), quorum.Version{})
		return err
	})
}

func (c *cluster) records(names string) (n int) {
	for _, name := range names {
		stats := c.stores[string(name)].Stats()
		n += stats.Keys + stats.Tombstones
	}
	return n
}

func TestAMixedClusterReplacesADiskAndGrows(t *testing.T) {
	const keys = 900
	c := startCluster(t, quorum.Config{})
	c.putKeys(keys)
	c.stop["a"]()
	c.start("a", mustOpen(t, t.TempDir()))
	c.waitUntilEqual("abc")
	require.Equal(t, 3*keys, c.records("abc"))

	c.start("d", mustOpen(t, t.TempDir()))
	c.start("e", mustOpen(t, t.TempDir()))
	require.NoError(t, c.stores["a"].Reconfigure(t.Context(), quorum.Epoch{Number: 1, Nodes: nodes("abcde")}))
	c.eventually("former owners delete their copies", func() bool { return c.records("abcde") == 3*keys })
	c.restart("d", func(string) {})
	require.True(t, c.stores["d"].Status().Ready)
	c.waitUntilEqual("abcde")
	listed, next, err := c.stores["d"].List(t.Context(), quorum.Range{})
	require.NoError(t, err)
	require.Len(t, listed, keys)
	require.Empty(t, next)
}

func TestTombstonesAndExpiredValuesAreRemoved(t *testing.T) {
	c := startCluster(t, quorum.Config{TombstoneLifetime: 200 * time.Millisecond})
	ctx, store := t.Context(), c.stores["a"]
	c.eventually("the writes are fast enough for this lifetime", func() bool {
		_, deleteErr := store.Delete(ctx, "deleted", quorum.Version{})
		_, expireErr := store.PutUntil(ctx, "expires", []byte("v"), time.Now(), quorum.Version{})
		_, stayErr := store.PutUntil(ctx, "stays", []byte("v"), time.Now().Add(time.Hour), quorum.Version{})
		return errors.Join(deleteErr, expireErr, stayErr) == nil
	})
	c.waitUntilEqual("abc")
	c.eventually("one key is left", func() bool { return c.records("abc") == 3 })
	requireValue(t, c.storages["b"].(*Storage), "stays", "v")
}

func TestANodeRecoversIfItsLogWasDeleted(t *testing.T) {
	c := startCluster(t, quorum.Config{})
	require.NoError(t, c.storages["a"].(*Storage).db.Flush())
	c.putKeys(10)
	before := c.stores["a"].Status().Incarnation
	c.restart("a", func(dir string) {
		removeFiles(t, dir, "*.log")
		require.NoError(t, mustOpen(t, dir).Close()) // the loss is remembered
	})
	require.NotEqual(t, before, c.stores["a"].Status().Incarnation)
	c.waitUntilEqual("abc")
	require.Equal(t, 10, c.records("a"))
	after := c.stores["a"].Status().Incarnation // the report of a peer may have begun another one
	c.restart("a", func(string) {})
	require.Equal(t, after, c.stores["a"].Status().Incarnation)
}

func TestTheRecordsOfADamagedBlockAreFoundAndFetched(t *testing.T) {
	const keys = 600
	c := startCluster(t, quorum.Config{})
	c.putKeys(keys)
	c.waitUntilEqual("abc")
	// A table that has only records.
	c.stop["a"]()
	s := c.storages["a"].(*Storage)
	require.NoError(t, s.db.Compact(t.Context(), []byte{0}, []byte{0xff}, false))
	b := s.db.NewBatch()
	require.NoError(t, s.ascend([]byte{recordTag}, []byte{recordTag + 1}, func(key, value []byte) (bool, error) { return true, b.Set(key, value, nil) }))
	require.NoError(t, errors.Join(b.Commit(nil), s.db.Flush()))
	c.restart("a", func(dir string) {
		tables := glob(t, dir, "*.sst")
		flipBit(t, tables[len(tables)-1], 5000)
	})

	a := c.stores["a"]
	c.eventually("the node finds the damage without a read", func() bool { return a.Stats().Healed > 0 })
	require.ErrorIs(t, a.Status().Err, quorum.ErrCorrupt)
	require.ErrorContains(t, a.Status().Err, ".sst has a damaged block")
	for i := range keys {
		c.eventually("the record is healed", func() bool {
			r, err := c.storages["a"].Get(key(i))
			return err == nil && string(r.Value) == key(i)
		})
	}
	c.waitUntilEqual("abc")
}
