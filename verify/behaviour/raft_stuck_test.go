package behaviour

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A stuckTransport can lose its one-way messages while its calls pass.
type stuckTransport struct {
	transport.Transport
	stuck atomic.Bool
}

func (s *stuckTransport) Send(to, service string, body []byte) error {
	if s.stuck.Load() {
		return nil
	}
	return s.Transport.Send(to, service, body)
}

// The messages of one node are stuck for a while, and another node writes.
func TestRaftStuckMessages(t *testing.T) {
	simulatedSituations(t, "raft/stuck", 16, func(t *testing.T, s *situation) {
		delay, length := s.span(time.Millisecond, 150*time.Millisecond), s.span(500*time.Millisecond, 30*time.Second)
		victim := pick(s, "leader", "leader", "follower")
		s.say("links take %v; the messages of the %s are stuck for %v", delay, victim, length)
		sim.Run(t, sim.Config{Seed: s.Inner, Faults: sim.Faults{Delay: sim.Uniform(delay, delay)}}, func(w *sim.World) {
			voters := []string{"leader", "follower", "writer"}
			transports, nodes := map[string]*stuckTransport{}, map[string]*raft.Node{}
			for _, name := range voters {
				transports[name] = &stuckTransport{Transport: w.Join(name)}
				nodes[name] = started(raft.Start(raft.Config{
					Transport: transports[name], Storage: raft.NewMemoryStorage(), Voters: voters,
					StateMachine: &tallyMachine{state: make([]byte, 1), wait: func() {}},
				}))
				defer nodes[name].Close()
			}
			ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
			defer cancel()
			writer, l := nodes["writer"], &ledger{situation: s}
			session := started(writer.NewSession(ctx))
			l.count("failed", writer.TransferLeadership(ctx, "leader") != nil)
			time.Sleep(2 * time.Second)

			transports[victim].stuck.Store(true)
			defer time.AfterFunc(length, func() { transports[victim].stuck.Store(false) }).Stop()
			began, term := time.Now(), writer.Status().Term
			_, err := session.Propose(ctx, tallyCommand(0, 0))
			l.count("failed", err != nil)
			s.cost("write_ms", ms(time.Since(began)))
			s.cost("write_beyond_9s_ms", ms(max(0, time.Since(began)-9*time.Second)))
			s.cost("elections", float64(writer.Status().Term-term))
		})
	})
}
