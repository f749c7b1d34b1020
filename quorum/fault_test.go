package quorum_test

import (
	"context"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
)

var errCut = errors.New("connection cut")

// A faultyTransport is a Transport whose calls to some nodes fail or hang.
type faultyTransport struct {
	transport.Transport
	mu      sync.Mutex
	fails   map[string]bool // guarded by mu
	hangs   map[string]bool // guarded by mu
	calls   atomic.Int64    // number of calls
	largest atomic.Int64    // bytes of the largest request or reply
}

func (f *faultyTransport) Unwrap() transport.Transport { return f.Transport }

// set sets the nodes to which calls fail, and those to which they hang.
func (f *faultyTransport) set(fails, hangs []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.fails, f.hangs = map[string]bool{}, map[string]bool{}
	for _, node := range fails {
		f.fails[node] = true
	}
	for _, node := range hangs {
		f.hangs[node] = true
	}
}

func (f *faultyTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	f.calls.Add(1)
	f.mu.Lock()
	fails, hangs := f.fails[to], f.hangs[to]
	f.mu.Unlock()
	if fails {
		return nil, errCut
	}
	if hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	response, err := f.Transport.Call(ctx, to, service, request)
	f.largest.Store(max(f.largest.Load(), int64(len(request)), int64(len(response))))
	return response, err
}

// newFaultyCluster starts a cluster and returns the Transport of every node.
func newFaultyCluster(t testing.TB, config quorum.Config, names ...string) (*cluster, map[string]*faultyTransport) {
	t.Helper()
	transports := map[string]*faultyTransport{}
	c := newCluster(t, config, names...)
	c.wrap = func(tr transport.Transport) transport.Transport {
		transports[tr.Local()] = &faultyTransport{Transport: tr}
		return transports[tr.Local()]
	}
	return c.startAll(names...), transports
}

func TestAWriteWithoutAQuorumFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{}, abc...)
		transports["a"].set([]string{"b", "c"}, nil)
		_, err := c.stores["a"].Put(t.Context(), "k", []byte("x"), quorum.Version{})
		require.ErrorContains(t, err, "quorum: 1 of 3 nodes answered, need 2: ")
		var short *quorum.QuorumError
		require.ErrorAs(t, err, &short)
		require.Equal(t, 1, short.Answered, "the answer of a itself counts, even if the calls of b and c fail earlier")
		require.Len(t, short.Failed, 2)
		for _, failed := range short.Failed {
			require.Contains(t, []string{"b: connection cut", "c: connection cut"}, failed.Error())
		}
		require.ErrorIs(t, err, quorum.ErrQuorum)
		require.ErrorIs(t, err, errCut)
		require.NotErrorIs(t, err, quorum.ErrUncertain, "the write was not sent")
		_, err = c.stores["a"].Get(t.Context(), "k")
		require.ErrorIs(t, err, quorum.ErrQuorum)
		require.Equal(t, "(none)", c.get("b", "k"))
	})
}

// A writeBlocker is a Transport whose writes fail while it is enabled.
type writeBlocker struct {
	transport.Transport
	enabled atomic.Bool
}

func (f *writeBlocker) Unwrap() transport.Transport { return f.Transport }

func (f *writeBlocker) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if f.enabled.Load() && request[1] == putRecord {
		return nil, errCut
	}
	return f.Transport.Call(ctx, to, service, request)
}

func TestAWriteThatReachesTooFewOwnersIsUncertain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f *writeBlocker
		c := newCluster(t, quorum.Config{}, abc...)
		c.wrap = func(tr transport.Transport) transport.Transport {
			w := &writeBlocker{Transport: tr}
			if tr.Local() == "a" {
				f = w
			}
			return w
		}
		c.startAll(abc...)
		f.enabled.Store(true)
		_, err := c.stores["a"].Put(t.Context(), "k", []byte("x"), quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrUncertain)
		require.ErrorContains(t, err, "1 of 3 nodes answered, need 2")
		require.ErrorContains(t, err, "b: connection cut")
		require.ErrorContains(t, err, "c: connection cut")
		require.ErrorContains(t, err, "may still take effect")
		eventually(t, "a has stored the write", func() bool { return holds(c, "a", "x") })

		// Only a has the value. A read that finds it must write it to a second owner.
		require.Equal(t, "x", c.get("c", "k", quorum.Read{R: 3}))
		c.stopAndWipe("a")
		require.Equal(t, "x", c.get("b", "k"))
	})
}

func TestAReadWritesBackBeforeItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{}, abc...)
		c.put("a", "k", "old")
		eventuallyAllHold(t, c, "old")
		storeOn(t, c, "a", "k", "new") // like a write that reached only a
		transports["b"].set([]string{"c"}, nil)
		require.Equal(t, "new", c.get("b", "k"))
		require.True(t, holds(c, "b", "new"), "the read must update b before it returns")
		require.EqualValues(t, 1, c.stores["b"].Stats().WriteBacks)

		transports["c"].set([]string{"a"}, nil)
		require.Equal(t, "new", c.get("c", "k"), "later reads must not return an older value")
	})
}

func TestAReadThatCannotWriteBackFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{R: 1, W: 3}, abc...)
		c.put("a", "k", "v")
		transports["a"].set([]string{"b"}, nil)
		_, err := c.stores["a"].Get(t.Context(), "k")
		require.ErrorContains(t, err, "of 3 nodes answered, need 3") // c may answer before b's error or after it
		require.ErrorContains(t, err, "b: connection cut")
		require.Equal(t, "v", c.get("a", "k", quorum.Read{DisableWriteBack: true}))
	})
}

// holds reports whether a node has stored the given value under "k".
func holds(c *cluster, node, value string) bool {
	r, _ := c.storages[node].Get("k")
	return string(r.Value) == value
}

// eventuallyAllHold waits until a, b and c have stored the given value under "k". A
// write returns when two of them have.
func eventuallyAllHold(t *testing.T, c *cluster, value string) {
	t.Helper()
	eventually(t, "all owners have the value", func() bool {
		return holds(c, "a", value) && holds(c, "b", value) && holds(c, "c", value)
	})
}

// storeOn stores a new version of a key on a single node.
func storeOn(t *testing.T, c *cluster, node, key, value string) {
	t.Helper()
	held, err := c.storages[node].Get(key)
	require.NoError(t, err)
	v := held.Version
	v.Logical++
	err = c.storages[node].Put(key, quorum.Record{Version: v, Value: []byte(value)})
	require.NoError(t, err)
}

func TestAReadRepairsItsOwnNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{}, abc...)
		transports["b"].set([]string{"a"}, nil)
		c.put("b", "k", "v") // reaches b and c
		require.False(t, holds(c, "a", "v"))
		require.Equal(t, "v", c.get("a", "k"))
		eventually(t, "a is repaired", func() bool { return holds(c, "a", "v") })
	})
}

// newClusterWithStaleC starts a cluster in which only a and b have a value under
// "k". Calls of c's storage can be blocked.
func newClusterWithStaleC(t *testing.T, value string) (c *cluster, storageOfC *blockingStorage) {
	storageOfC = newBlockingStorage("k")
	c = newCluster(t, quorum.Config{}, abc...)
	c.storages["c"] = storageOfC
	c.startAll(abc...)
	storeOn(t, c, "a", "k", value)
	storeOn(t, c, "b", "k", value)
	return c, storageOfC
}

func TestAReadRepairsAnOwnerThatAnswersLate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, storage := newClusterWithStaleC(t, "v")
		release := storage.block("Get")
		require.Equal(t, "v", c.get("a", "k"))
		<-storage.arrived
		release() // c answers that it has no value
		eventually(t, "c is repaired", func() bool { return holds(c, "c", "v") })
		eventually(t, "the repair is counted", func() bool { return c.stores["a"].Stats().ReadRepairs == 1 })
	})
}

func TestAReadRepairsAStaleOwnerInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{R: 3, W: 2}, abc...).startAll(abc...)
		storeOn(t, c, "a", "k", "v")
		storeOn(t, c, "b", "k", "v")
		require.Equal(t, "v", c.get("b", "k"))
		eventually(t, "c is repaired", func() bool { return holds(c, "c", "v") })
		require.Zero(t, c.stores["b"].Stats().WriteBacks, "the read must not wait for the repair")
	})
}

func TestARepairNeverOverwritesANewerWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, storage := newClusterWithStaleC(t, "old")
		release := storage.block("Put") // the repair of c blocks in its storage
		require.Equal(t, "old", c.get("a", "k"))
		<-storage.arrived
		c.put("a", "k", "new") // stored by a and b
		release()
		eventually(t, "the repair has ended", func() bool { return c.stores["a"].Stats().Background == 0 })
		require.True(t, holds(c, "c", "new"))
		require.Equal(t, "new", c.get("c", "k"))
	})
}

func TestADeletedKeyDoesNotComeBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _ := newFaultyCluster(t, quorum.Config{}, abc...)
		c.put("a", "k", "v")
		eventuallyAllHold(t, c, "v")
		c.stop("c")
		deleted, err := c.stores["b"].Delete(t.Context(), "k", quorum.Version{})
		require.NoError(t, err)
		c.startAll("c") // which still has the old value
		for range 5 {
			v, err := c.stores["c"].Get(t.Context(), "k")
			require.NoError(t, err)
			require.Empty(t, v.Siblings)
			require.Equal(t, deleted, v.Version)
		}
		c.stopAndWipe("b") // when b recovers, it also copies the deletion
		c.startAll("b")
		c.stop("a")
		require.Equal(t, "(none)", c.get("c", "k"))
	})
}

func TestAHangingNodeDelaysNothingAndIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{Background: 10, Timeout: time.Hour}, abc...)
		transports["a"].set(nil, []string{"c"})
		for i := range 500 {
			c.put("a", key(i), "v")
			require.Equal(t, "v", c.get("a", key(i)))
			require.LessOrEqual(t, c.stores["a"].Stats().Background, 10)
		}
		// Close, in the cleanup, cancels the calls that still hang.
	})
}

func TestOperationsEndWithTheirContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{Timeout: time.Hour}, abc...)
		transports["a"].set(nil, []string{"b", "c"})
		why := errors.New("shutting down")
		ctx, cancel := context.WithCancelCause(t.Context())
		failed := make(chan error, 2)
		before := transports["a"].calls.Load()
		go func() {
			_, err := c.stores["a"].Put(ctx, "k", nil, quorum.Version{})
			failed <- err
		}()
		go func() {
			_, err := c.stores["a"].Get(ctx, "k")
			failed <- err
		}()
		eventually(t, "both operations wait for b and c", func() bool { return transports["a"].calls.Load() >= before+4 })
		cancel(why)
		for range 2 {
			err := <-failed
			require.ErrorIs(t, err, why)
			require.ErrorIs(t, err, context.Canceled)
			require.ErrorIs(t, err, quorum.ErrQuorum)
			require.ErrorContains(t, err, "no answer in time")
		}
		before = transports["a"].calls.Load()
		_, err := c.stores["a"].Put(ctx, "k", nil, quorum.Version{})
		require.ErrorIs(t, err, why)
		require.Equal(t, before, transports["a"].calls.Load(), "with an ended context, no node is called")
	})
}

func TestAnOperationWithoutADeadlineTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{Timeout: time.Second}, abc...)
		transports["a"].set(nil, []string{"b", "c"})
		start := time.Now()
		_, err := c.stores["a"].Get(context.Background(), "k")
		require.ErrorIs(t, err, quorum.ErrQuorum)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, time.Second, time.Since(start))
		for _, name := range abc {
			c.stop(name)
		}
	})
}

func TestCloseEndsOperationsInProgress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, transports := newFaultyCluster(t, quorum.Config{Timeout: time.Hour}, abc...)
		s := c.stores["a"]
		transports["a"].set(nil, []string{"b", "c"})
		failed := make(chan error, 1)
		before := transports["a"].calls.Load()
		go func() {
			_, err := s.Put(t.Context(), "k", nil, quorum.Version{})
			failed <- err
		}()
		eventually(t, "Put waits for b and c", func() bool { return transports["a"].calls.Load() >= before+2 })
		require.NoError(t, s.Close())
		require.ErrorIs(t, <-failed, quorum.ErrClosed)
		require.NoError(t, s.Close())
		_, err := s.Put(t.Context(), "k", nil, quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrClosed)
		_, err = s.Get(t.Context(), "k")
		require.ErrorIs(t, err, quorum.ErrClosed)
		require.ErrorIs(t, s.Ready(t.Context()), quorum.ErrClosed)
		require.False(t, s.Status().Ready)
	})
}

// If the node's own storage hangs, the other owners answer, and Config.Background
// limits the number of blocked goroutines.
func TestAHangingStorageIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{Timeout: 50 * time.Millisecond, Background: 8}, abc...)
		storage := newBlockingStorage("k")
		storage.arrived = make(chan struct{}, 10_000)
		c.storages["a"] = storage
		c.startAll(abc...)
		c.put("b", "k", "v")
		release := storage.block("Get")
		defer release()
		before := runtime.NumGoroutine()
		for range 1000 {
			require.Equal(t, "v", c.get("a", "k"), "b and c answer")
		}
		synctest.Wait() // for the calls that were cancelled
		require.Less(t, runtime.NumGoroutine(), before+100)

		c.stop("c")
		_, err := c.stores["a"].Get(t.Context(), "k") // ends after Config.Timeout
		require.ErrorIs(t, err, quorum.ErrQuorum)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

// With R=1 and W=3, a read waits for all three answers before it decides to write
// back. If all owners have the value, it need not.
func TestAReadDoesNotWriteBackWhatAllOwnersHave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{R: 1, W: 3}, abc...).startAll(abc...)
		c.put("a", "k", "v")
		for range 50 {
			require.Equal(t, "v", c.get("a", "k"))
		}
		require.Zero(t, c.stores["a"].Stats().WriteBacks)
	})
}
