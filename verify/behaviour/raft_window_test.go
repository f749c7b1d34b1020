package behaviour

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// A fixed number of workers share one session, whose window may be too small for them.
func TestRaftSessionWorkers(t *testing.T) {
	situations(t, "raft/window", 8, func(_ *testing.T, s *situation) {
		workers, batch := s.between(30, 450), s.span(10*time.Millisecond, 100*time.Millisecond)
		timeout := time.Duration(s.between(30, 100)) * batch
		s.say("%d workers with a timeout of %v; Apply takes %v", workers, timeout, batch)
		link := started(mem.NewNetwork().Join("a"))
		defer link.Close()
		node := started(raft.Start(raft.Config{
			Transport: link, Storage: raft.NewMemoryStorage(), Voters: []string{"a"},
			StateMachine: &tallyMachine{state: make([]byte, 1), wait: func() { time.Sleep(batch) }},
		}))
		defer node.Close()
		session, l := started(node.NewSession(context.Background())), &ledger{situation: s}
		write := func() {
			ctx, cancel := context.WithTimeout(context.Background(), timeout)
			defer cancel()
			began := time.Now()
			_, err := session.Propose(ctx, tallyCommand(0, 0))
			l.count("failed", err != nil)
			s.peak("slowest_write_ms", ms(time.Since(began)))
		}
		var running sync.WaitGroup
		end := time.Now().Add(2 * timeout)
		for i := range workers {
			running.Go(func() {
				for time.Now().Before(end) {
					write()
					time.Sleep(time.Duration(1+i%20) * time.Millisecond)
				}
			})
		}
		running.Wait()
	})
}
