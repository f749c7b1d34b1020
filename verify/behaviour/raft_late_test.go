package behaviour

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A narrowTransport sends its one-way messages through one queue, while its calls pass.
type narrowTransport struct {
	transport.Transport
	perByte time.Duration

	mu   sync.Mutex
	free time.Time
}

func (n *narrowTransport) Send(to, service string, body []byte) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	wait := max(time.Until(n.free), 0) + time.Duration(len(body))*n.perByte
	n.free = time.Now().Add(wait)
	body = slices.Clone(body)
	time.AfterFunc(wait, func() { _ = n.Transport.Send(to, service, body) })
	return nil
}

// The load is more than the link of the leader carries, or than any link does.
func TestRaftLateLeader(t *testing.T) {
	simulatedSituations(t, "raft/late", 8, func(t *testing.T, s *situation) {
		perByte, allAreNarrow := s.span(15*time.Millisecond, 30*time.Millisecond)/1000, pick(s, false, true)
		timeout := pick(s, 5*time.Second, 5*time.Minute)
		s.say("a byte takes %v, on all nodes: %v; callers wait for %v", perByte, allAreNarrow, timeout)
		sim.Run(t, sim.Config{Seed: s.Inner}, func(w *sim.World) {
			voters := []string{"a", "b", "c"}
			var nodes []*raft.Node
			for _, name := range voters {
				network := &narrowTransport{Transport: w.Join(name), perByte: time.Nanosecond}
				if name == "a" || allAreNarrow {
					network.perByte = perByte
				}
				n := started(raft.Start(raft.Config{
					Transport: network, Storage: raft.NewMemoryStorage(), Voters: voters,
					StateMachine: &tallyMachine{state: make([]byte, 1), wait: func() {}},
				}))
				defer n.Close()
				nodes = append(nodes, n)
			}
			time.Sleep(5 * time.Second)
			l := &ledger{situation: s}
			l.count("failed", nodes[0].TransferLeadership(context.Background(), "a") != nil)
			var calls sync.WaitGroup
			var failed atomic.Int64
			for range 300 {
				time.Sleep(200 * time.Millisecond)
				calls.Go(func() {
					ctx, cancel := context.WithTimeout(context.Background(), timeout)
					defer cancel()
					if _, err := nodes[0].Propose(ctx, tallyCommand(0, 10_000)); err != nil {
						failed.Add(1)
					}
				})
			}
			calls.Wait()
			s.cost("failed_writes", float64(failed.Load()))
		})
	})
}
