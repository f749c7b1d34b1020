package behaviour

import (
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
)

// A stallingStorage holds all writes until its channel is closed.
type stallingStorage struct {
	*quorum.Memory
	resume <-chan struct{}
}

func (s stallingStorage) Put(key string, r quorum.Record) error {
	<-s.resume
	return s.Memory.Put(key, r)
}

// The disk of one owner stalls during fewer or more writes than a node gives its Storage at once.
func TestQuorumStalledOwner(t *testing.T) {
	simulatedSituations(t, "quorum/stall", 4, func(t *testing.T, s *situation) {
		writes := s.size(1500, 5000)
		length := s.span(time.Second, 20*time.Second)
		s.say("one disk stalls for %v, during %d writes", length, writes)
		sim.Run(t, sim.Config{Seed: s.Inner, Faults: linkOf(time.Millisecond), Limit: time.Hour}, func(w *sim.World) {
			resume := make(chan struct{})
			stores := startOwners(w, stallingStorage{quorum.NewMemory(), resume}, quorum.NewMemory(), quorum.NewMemory())
			var failed atomic.Int64
			var calls sync.WaitGroup
			for i := range writes {
				calls.Go(func() {
					if _, err := stores[i%len(stores)].Put(w.T().Context(), keyName(i), nil, quorum.Version{}); err != nil {
						failed.Add(1)
					}
				})
				time.Sleep(length / time.Duration(writes))
			}
			calls.Wait()
			s.cost("calls_failed", float64(failed.Load()))
			s.cost("goroutines", float64(runtime.NumGoroutine()))
			close(resume)
			time.Sleep(40 * time.Second) // repair may leave recent writes alone for 30 s
			s.cost("copies_lost", float64(writes-stores[0].Stats().Keys))
			for _, store := range stores {
				store.Close()
			}
		})
	})
}

// startOwners returns a store for each Storage, when all are ready.
func startOwners(w *sim.World, storages ...quorum.Storage) (stores []*quorum.Store) {
	var names []string
	for i := range storages {
		names = append(names, fmt.Sprint("n", i))
	}
	members := started(ring.New(ring.Config{VirtualNodes: 16}, ringNodes(names)...))
	for i, name := range names {
		stores = append(stores, started(quorum.Start(quorum.Config{Transport: w.Join(name), Ring: members, Storage: storages[i]})))
	}
	for _, store := range stores {
		if err := store.Ready(w.T().Context()); err != nil {
			w.T().Error(err)
		}
	}
	return stores
}
