package behaviour

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

// Three servers compete for one job. Apply lags on all of them, by less or more than ten election
// timeouts, or the holder of the job has a fault.
func TestServerBusy(t *testing.T) {
	simulatedSituations(t, "server/busy", 32, func(t *testing.T, s *situation) {
		callWorld(t, s, func(w *sim.World) {
			lag := s.span(500*time.Millisecond, 16*time.Second)
			fault := pick(s, "no fault", "no fault", "the holder's Apply hangs", "the holder is cut off")
			s.say("Apply lags by %v; %s", lag, fault)
			b := &busyServers{situation: s, release: make(chan struct{})}
			for _, name := range busyNames {
				defer b.start(w.Join(name), name).Close()
			}
			defer close(b.release)
			startNewCluster(w.T(), b.servers[0])
			time.Sleep(10 * time.Second)

			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			var callers sync.WaitGroup
			defer callers.Wait()
			for i := range int(lag / busyApplyTime) {
				time.Sleep(7 * time.Millisecond)
				callers.Go(func() { b.propose(ctx, b.servers[i%3]) })
			}
			time.Sleep(20 * time.Second)
			faulty := b.hitHolder(w, fault)
			const sampling = 100 * time.Millisecond
			for rest(ctx, sampling) {
				if holder := b.holder.Load(); holder == nil || *holder == faulty {
					s.cost("no_healthy_holder_ms", ms(sampling))
				}
			}
		})
	})
}

// startNewCluster does nothing with the servers of v0.19.0, which begin by themselves.
func startNewCluster(t *testing.T, voter io.Closer) {
	if voter, ok := voter.(interface{ StartNewCluster() error }); ok {
		require.NoError(t, voter.StartNewCluster())
	}
}

const busyApplyTime = 250 * time.Millisecond

var busyNames = []string{"a", "b", "c"}

type busyServers struct {
	*situation
	servers         []*server.Server
	holder, hanging atomic.Pointer[string]
	release         chan struct{} // ends a hanging Apply
}

func (b *busyServers) start(machine *sim.Transport, name string) *server.Server {
	apply := func() {
		if hanging := b.hanging.Load(); hanging != nil && *hanging == name {
			<-b.release
		}
		time.Sleep(busyApplyTime)
	}
	node := callMust(server.Start(server.Config{
		Cluster: "test", Name: name, Voters: busyNames, Seeds: []string{"a:7946", "b:7946", "c:7946"}, Dir: "/data", Plaintext: true,
		Raft: raft.Config{StateMachine: busyMachine(apply)}, Logger: slog.New(slog.DiscardHandler), Machine: machine,
	}))
	node.Go(func(ctx context.Context) error {
		return node.Leases.Lead(ctx, "job", func(ctx context.Context, _ lease.Token) error {
			b.cost("job_starts", 1)
			b.holder.Store(&name)
			<-ctx.Done()
			b.holder.CompareAndSwap(&name, nil)
			return ctx.Err()
		})
	})
	b.servers = append(b.servers, node)
	return node
}

func (b *busyServers) propose(ctx context.Context, node *server.Server) {
	for ctx.Err() == nil {
		if _, err := node.Propose(ctx, nil); err != nil {
			rest(ctx, time.Second)
		}
	}
}

// hitHolder returns the node that has the fault, if any.
func (b *busyServers) hitHolder(w *sim.World, fault string) (faulty string) {
	holder := b.holder.Load()
	if holder == nil {
		holder = &busyNames[0]
	}
	switch fault {
	case "the holder's Apply hangs":
		b.hanging.Store(holder)
	case "the holder is cut off":
		for _, name := range busyNames {
			if name != *holder {
				w.Cut(name, *holder)
				w.Cut(*holder, name)
			}
		}
	default:
		return ""
	}
	return *holder
}

// A busyMachine has no state, and is called for each command.
type busyMachine func()

func (m busyMachine) Apply(commands []raft.Command) error {
	for range commands {
		m()
	}
	return nil
}

func (busyMachine) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func (busyMachine) Restore(io.Reader) error { return nil }
