package cache_test

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

// A writeBackSite runs Example_writeBack on the nodes a, b and c. A fourth node stores the queue.
type writeBackSite struct {
	*sim.World
	db        database
	source    *flakySource // in front of the writes to db
	log       *pubsub.Log
	stopQueue func()
	nodes     map[string]writeBack
	caches    map[string]*cache.Cache
	disks     map[string]*quorum.Memory
	machines  map[string]*sim.Transport
	closers   []io.Closer // of the nodes
	step      int
	steps     map[int]func() // what happens at each step of the next Set

	beforeStore func() // runs before a node stores a record
}

// The steps of a Set.
const (
	beforeSet = iota
	beforePut
	afterPut
	beforeInvalidate
)

// A steppingQueue calls step before and after each Append.
type steppingQueue struct {
	pubsub.Broker
	step func()
}

func (q steppingQueue) Append(ctx context.Context, topic, key string, value []byte, headers ...pubsub.Header) (pubsub.Offset, error) {
	q.step()
	defer q.step()
	return q.Broker.Append(ctx, topic, key, value, headers...)
}

// A watchedDisk calls beforeStore, if that is set.
type watchedDisk struct {
	*quorum.Memory
	site *writeBackSite
}

func (d watchedDisk) Put(key string, r quorum.Record) error {
	if d.site.beforeStore != nil {
		d.site.beforeStore()
	}
	return d.Memory.Put(key, r)
}

func runWriteBack(t *testing.T, test func(t *testing.T, s *writeBackSite)) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		s := &writeBackSite{World: w, source: newFlakySource(), nodes: map[string]writeBack{}, caches: map[string]*cache.Cache{}}
		s.startQueue(w.Join("queue"))
		defer func() { s.stopQueue() }()
		s.emptyDisks()
		s.startNodes(quorum.Config{})
		defer s.stopNodes()
		check(s.db.write(w.T().Context(), "42", []byte("old")))
		s.requireShown("old")
		test(w.T(), s)
	})
}

func (s *writeBackSite) nextStep() {
	if s.steps == nil {
		return
	}
	time.Sleep(time.Second) // a message without a delay is handled before the next step
	if fault := s.steps[s.step]; fault != nil {
		fault()
	}
	s.step++
}

func (s *writeBackSite) startNodes(config quorum.Config) {
	members := []string{"a", "b", "c"}
	config.Ring = must(ring.New(ring.Config{VirtualNodes: 4}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"}))
	s.machines = map[string]*sim.Transport{}
	for _, name := range members {
		machine := s.Join(name)
		s.machines[name] = machine
		config.Transport, config.Storage = machine, watchedDisk{s.disks[name], s}
		recent := must(quorum.Start(config))
		queue := must(pubsub.Connect(machine, "queue"))
		node := writeBack{recent: recent, queue: steppingQueue{queue, s.nextStep}, read: s.db.read, write: s.write}
		s.nodes[name] = node
		s.caches[name] = must(node.startCache(machine, members...))
		s.closers = append(s.closers, s.caches[name], queue, recent, machine)
		go func() {
			for errors.Is(node.copyToDatabase(machine.Context()), pubsub.ErrNotFound) {
				time.Sleep(time.Second) // the queue is lost, so the process exits and restarts
			}
		}()
	}
	time.Sleep(3 * time.Second)
}

func (s *writeBackSite) stopNodes() {
	for _, c := range s.closers {
		_ = c.Close() // can fail on a crashed node
	}
	s.closers = nil
}

func (s *writeBackSite) emptyDisks() {
	s.disks = map[string]*quorum.Memory{"a": quorum.NewMemory(), "b": quorum.NewMemory(), "c": quorum.NewMemory()}
}

// writeThroughOn replaces the cache of a node with that of a release without write-back. Its store keeps running.
func (s *writeBackSite) writeThroughOn(name string) {
	check(s.caches[name].Close())
	config := cache.Config{Load: s.db.read, Save: s.write, Transport: s.machines[name], Members: []string{"a", "b", "c"}}
	s.caches[name] = must(cache.Start(config))
	s.closers = append(s.closers, s.caches[name])
	time.Sleep(3 * time.Second)
}

func (s *writeBackSite) copyDisks() map[string]*quorum.Memory {
	copies := map[string]*quorum.Memory{}
	for name, disk := range s.disks {
		copies[name] = quorum.NewMemory()
		check(copies[name].SaveState(must(disk.LoadState())))
		for entry, err := range disk.Scan() {
			check(err)
			check(copies[name].Put(entry.Key, entry.Record))
		}
	}
	return copies
}

func (s *writeBackSite) startQueue(machine *sim.Transport) {
	s.log = must(pubsub.OpenLog("/queue", pubsub.LogConfig{Machine: machine}))
	stopServing := must(pubsub.Serve(machine, s.log))
	s.stopQueue = func() {
		s.Crash("queue")
		stopServing()
		_ = s.log.Close() // fails, because the disk is gone
	}
}

func (s *writeBackSite) write(ctx context.Context, key string, value []byte) error {
	if err := s.source.call(ctx); err != nil {
		return err
	}
	return s.db.write(ctx, key, value)
}

func (s *writeBackSite) set(via, value string) error {
	return s.caches[via].Set(s.T().Context(), "42", []byte(value))
}

func (s *writeBackSite) requireShown(want string) {
	s.T().Helper()
	for _, name := range []string{"a", "c"} {
		item, err := s.caches[name].Get(s.T().Context(), "42")
		require.NoError(s.T(), err)
		require.Equal(s.T(), want, string(item.Value), name)
	}
}

func (s *writeBackSite) stored() string { return string(must(s.db.read(s.T().Context(), "42"))) }

// requireSettled waits until the queue is empty, and checks the database and the caches.
func (s *writeBackSite) requireSettled(want string) {
	s.T().Helper()
	for began := time.Now(); ; time.Sleep(time.Second) {
		status, err := s.log.Status(s.T().Context(), "changed", "database")
		if err == nil && status.Unsettled()+status.DeadLetters == 0 {
			break
		}
		require.Less(s.T(), time.Since(began), 5*time.Minute, "%+v, %v", status, err)
	}
	require.Equal(s.T(), want, s.stored())
	s.requireShown(want)
}

func TestWriteBackSurvivesACrashAtEachStep(t *testing.T) {
	for name, tt := range map[string]struct {
		step int
		want string
	}{
		"before Put":        {beforePut, "old"},
		"after Put":         {afterPut, "new"},
		"before Invalidate": {beforeInvalidate, "new"},
	} {
		t.Run(name, func(t *testing.T) {
			runWriteBack(t, func(t *testing.T, s *writeBackSite) {
				s.steps = map[int]func(){tt.step: func() { s.Crash("b") }}
				require.Error(t, s.set("b", "new"))
				s.requireSettled(tt.want)
			})
		})
	}
}

func TestWriteBackSurvivesARestartOfItsQueue(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		s.steps = map[int]func(){afterPut: s.stopQueue}
		require.Error(t, s.set("b", "new"))
		s.Restart("queue", s.startQueue)
		s.requireSettled("new")
	})
}

func TestWriteBackStoresTheLastValueAfterAnOpenBreaker(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		s.source.fail(t.Context())
		for _, name := range []string{"a", "c", "b"} {
			require.NoError(t, s.set(name, "from "+name))
			s.requireShown("from " + name)
		}
		time.Sleep(70 * time.Second) // the delayed messages are due, too
		require.Equal(t, "old", s.stored())
		s.source.down.Store(false)
		s.requireSettled("from b")
	})
}

func TestWriteBackIsRepairedAfterARestoredDatabaseAndALostQueue(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		require.NoError(t, s.set("b", "new"))
		time.Sleep(time.Second)
		require.Equal(t, "new", s.stored(), "without waiting for the delayed message")

		check(s.db.write(t.Context(), "42", []byte("old")))
		s.stopQueue()
		s.Wipe("queue")
		s.Restart("queue", s.startQueue)
		time.Sleep(10 * time.Second)
		require.Equal(t, "old", s.stored())
		require.NoError(t, s.nodes["a"].queueAll(t.Context()))
		s.requireSettled("new")
	})
}

func TestWriteBackKeepsItsRowsWhenItsStoreIsLost(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		require.NoError(t, s.set("b", "new"))
		time.Sleep(time.Second) // the delayed message still waits
		s.stopNodes()
		s.emptyDisks()
		s.startNodes(quorum.Config{})
		require.NoError(t, s.nodes["a"].queueAll(t.Context()))
		s.requireSettled("new")

		require.NoError(t, s.set("b", "later"))
		time.Sleep(time.Second)
		require.Equal(t, "later", s.stored())
	})
}

func TestWriteBackIsRemovedAndAddedAgainWithoutALoss(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		require.NoError(t, s.set("b", "written back"))
		require.NoError(t, s.nodes["a"].queueAll(t.Context()))
		s.requireSettled("written back")
		for _, name := range []string{"a", "b", "c"} {
			s.writeThroughOn(name)
			s.requireShown("written back")
		}
		require.NoError(t, s.set("b", "written through"))

		s.stopNodes()
		s.emptyDisks()
		s.startNodes(quorum.Config{})
		require.NoError(t, s.nodes["a"].queueAll(t.Context()))
		s.requireSettled("written through")
	})
}

// The remaining tests show the limits that the Example states.

// requireBehindUntilRepair waits until the delayed messages are due and the cached values have expired.
func (s *writeBackSite) requireBehindUntilRepair() {
	s.T().Helper()
	time.Sleep(70 * time.Second)
	s.requireShown("new")
	require.Equal(s.T(), "old", s.stored())
	require.NoError(s.T(), s.nodes["a"].queueAll(s.T().Context()))
	s.requireSettled("new")
}

func TestWriteBackNeedsARepairAfterItsQueueHasLostAKey(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		s.source.down.Store(true)
		require.NoError(t, s.set("b", "new"))
		s.stopQueue()
		s.Wipe("queue")
		time.Sleep(time.Second) // the running handler fails
		s.source.down.Store(false)
		s.Restart("queue", s.startQueue)
		s.requireBehindUntilRepair()
	})
}

// Only b stores the value, and it is cut off until the others have handled the delayed message.
func TestWriteBackNeedsARepairAfterAFailedSetTakesEffectLate(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		s.beforeStore = sync.OnceFunc(func() { s.Partition([]string{"b"}, []string{"a", "c", "queue"}) })
		require.Error(t, s.set("b", "new"))
		s.requireSettled("old")
		s.Heal()
		s.requireBehindUntilRepair()
	})
}

func TestWriteBackGoesBackWithItsWholeStore(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		require.NoError(t, s.set("b", "in the backup"))
		backups := s.copyDisks()
		require.NoError(t, s.set("b", "new"))
		s.requireSettled("new")

		s.stopNodes()
		s.disks = backups
		s.startNodes(quorum.Config{Restored: true})
		s.requireShown("in the backup")
		require.Equal(t, "new", s.stored())
		require.NoError(t, s.nodes["a"].queueAll(t.Context()))
		s.requireSettled("in the backup")
	})
}

func TestWriteBackOverwritesAReleaseThatWritesThrough(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		writeThrough := func(value string) {
			require.NoError(t, s.db.write(t.Context(), "42", []byte(value)))
			require.NoError(t, s.caches["a"].Invalidate(t.Context(), "42"))
		}
		writeThrough("before the first Set")
		s.requireShown("before the first Set")
		require.NoError(t, s.set("b", "new"))
		time.Sleep(time.Second)
		writeThrough("lost")
		s.requireSettled("new")
	})
}

// It is not enough that the older release has stopped writing, because its nodes still load for the others.
func TestWriteBackIsHiddenByAnOwnerThatWritesThrough(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		s.writeThroughOn("a")
		s.writeThroughOn("c")
		s.source.down.Store(true)
		require.NoError(t, s.set("b", "new"))
		require.Equal(t, "old", string(must(s.caches["b"].Get(t.Context(), "42")).Value))
	})
}

func TestWriteBackCannotLoadIfOneRolloutAlsoRemovesItsStore(t *testing.T) {
	runWriteBack(t, func(t *testing.T, s *writeBackSite) {
		s.writeThroughOn("a")
		s.writeThroughOn("b")
		require.Equal(t, "old", string(must(s.nodes["c"].load(t.Context(), "42"))))

		require.NoError(t, s.nodes["a"].recent.Close())
		require.NoError(t, s.nodes["b"].recent.Close())
		_, err := s.nodes["c"].load(t.Context(), "42")
		require.ErrorIs(t, err, quorum.ErrQuorum)
	})
}
