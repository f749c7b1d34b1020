package quorum_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

func TestEveryNodeCanReadAndWriteAllKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		names := []string{"a", "b", "c", "d", "e"}
		c := newCluster(t, quorum.Config{}, names...).startAll(names...)
		c.start("client") // not in the ring
		names = append(names, "client")
		for i := range 100 {
			c.put(names[i%6], key(i), "first")
			c.put(names[(i+1)%6], key(i), "second")
			for _, node := range names {
				require.Equal(t, "second", c.get(node, key(i)))
			}
		}
	})
}

func TestPutAndGetCopyTheValue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		storage := newBlockingStorage("k")
		c := newCluster(t, quorum.Config{}, abc...)
		c.storages["a"] = storage
		c.startAll(abc...)
		release := storage.block("Put")
		value := []byte("value")
		_, err := c.stores["a"].Put(t.Context(), "k", value, quorum.Version{})
		require.NoError(t, err)
		copy(value, "XXXXX") // b and c have stored the value, and a has not yet
		release()
		eventually(t, "a has stored the original value", func() bool { return holds(c, "a", "value") })

		for range 10 {
			for _, node := range abc {
				v, err := c.stores[node].Get(t.Context(), "k")
				require.NoError(t, err)
				require.Equal(t, "value", string(v.Siblings[0]))
				copy(v.Siblings[0], "YYYYY")
			}
		}
	})
}

func TestGetCopiesTheValueForItsRepair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, storage := newClusterWithStaleC(t, "value")
		release := storage.block("Get")
		v, err := c.stores["b"].Get(t.Context(), "k")
		require.NoError(t, err)
		<-storage.arrived
		copy(v.Siblings[0], "YYYYY")
		release()
		eventually(t, "c is repaired", func() bool { return holds(c, "c", "value") })
	})
}

// A slowSync is a Storage that shows a record before Put has returned.
type slowSync struct{ *quorum.Memory }

func (s slowSync) Put(key string, r quorum.Record) error {
	defer time.Sleep(time.Second)
	return s.Memory.Put(key, r)
}

func TestAReadWaitsUntilItsRecordIsOnDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{N: 1, Storage: slowSync{quorum.NewMemory()}}, "a").startAll("a")
		a, began := c.stores["a"], time.Now()
		go func() { _, _ = a.Put(t.Context(), "k", []byte("v"), quorum.Version{}) }()
		synctest.Wait()
		require.Equal(t, "v", c.get("a", "k"))
		require.Equal(t, time.Second, time.Since(began))
	})
}

// A failingSync is a Storage that shows a record until its Put fails.
type failingSync struct{ slowSync }

func (s failingSync) Put(key string, r quorum.Record) error {
	return errors.Join(s.slowSync.Put(key, r), s.Delete(key), errDiskFull)
}

func TestAReadDoesNotReturnARecordWhoseSyncFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{N: 1, Storage: failingSync{slowSync{quorum.NewMemory()}}}, "a").startAll("a")
		a := c.stores["a"]
		go func() { _, _ = a.Put(t.Context(), "k", []byte("v"), quorum.Version{}) }()
		synctest.Wait()
		require.Equal(t, "(none)", c.get("a", "k"))
	})
}

func TestAKeyDoesNotKeepTheStringItWasCutFrom(t *testing.T) {
	simulate(t, quorum.Config{W: 3}, func(t *testing.T, c *world) {
		line := strings.Repeat("x", 1000)
		c.put("a", line[:3], "v")
		require.Equal(t, 1, c.storages["a"].Len())
		for e := range c.storages["a"].Scan() {
			require.NotSame(t, unsafe.StringData(line), unsafe.StringData(e.Key))
		}
	})
}
