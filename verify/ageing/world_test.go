package ageing

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
)

// A world has the clock and the network of one row.
type world struct {
	*testing.T
	age     int // N
	sim     *sim.World
	network *mem.Network
	sent    atomic.Int64
	hung    atomic.Value // the name of the node that hangs
}

func realTime(t *testing.T, f func(*world)) { f(&world{T: t, network: mem.NewNetwork()}) }

func virtual(t *testing.T, f func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // for messages on their way
		realTime(t, f)
	})
}

// simulated is only for nodes that need sockets, because the simulator remembers each name.
func simulated(t *testing.T, f func(*world)) {
	sim.Run(t, sim.Config{Seed: 1, Trace: 1, Limit: 1000 * time.Hour}, func(s *sim.World) { f(&world{T: s.T(), sim: s}) })
}

const latency = time.Millisecond

// A link is the transport of a node. It counts bytes, and loses all traffic of the node that hangs.
type link struct {
	transport.Transport
	world *world
}

// join also starts all the idle goroutines that package mem keeps for a node. Otherwise their number
// would rise with each new peak of concurrent calls.
func (w *world) join(name string) link {
	const idleGoroutines = 16
	t := must(w.network.Join(name))
	stop := t.Serve("idle", func(context.Context, string, []byte) ([]byte, error) {
		time.Sleep(latency)
		return nil, nil
	})
	defer stop()
	var calls sync.WaitGroup
	for range idleGoroutines {
		calls.Go(func() { must(t.Call(w.Context(), name, "idle", nil)) })
	}
	calls.Wait()
	return link{t, w}
}

func (l link) Unwrap() transport.Transport { return l.Transport }

func (l link) isLost(to string) bool {
	hung := l.world.hung.Load()
	return hung == to || hung == l.Local()
}

func (l link) Send(to, service string, body []byte) error {
	l.world.sent.Add(int64(len(body)))
	if l.isLost(to) {
		return nil
	}
	return l.Transport.Send(to, service, body)
}

func (l link) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if l.isLost(to) {
		<-ctx.Done()
	} else {
		time.Sleep(latency)
	}
	response, err := l.Transport.Call(ctx, to, service, request)
	l.world.sent.Add(int64(len(request) + len(response)))
	return response, err
}

// A delayedLink also delays one-way messages, which can change their order.
type delayedLink struct{ transport.Transport }

func (l delayedLink) Send(to, service string, body []byte) error {
	body = bytes.Clone(body)
	time.AfterFunc(latency, func() { _ = l.Transport.Send(to, service, body) })
	return nil
}

type closer interface{ Close() error }

// A fleet has the running nodes of one kind. It stops them at the end of the test.
type fleet[N closer] struct {
	world *world
	boot  func(transport.Transport) N
	part  func(string, N) admin.Part
	nodes map[string]N
	links map[string]link
}

func newFleet[N closer](w *world, part func(string, N) admin.Part, boot func(transport.Transport) N) *fleet[N] {
	f := &fleet[N]{w, boot, part, map[string]N{}, map[string]link{}}
	w.Cleanup(func() {
		for name := range f.nodes {
			f.stop(name)
		}
	})
	return f
}

func (f *fleet[N]) start(names ...string) {
	for _, name := range names {
		f.links[name] = f.world.join(name)
		f.nodes[name] = f.boot(f.links[name])
	}
}

func (f *fleet[N]) stop(name string) {
	check(f.nodes[name].Close())
	check(f.links[name].Close())
	delete(f.nodes, name)
	delete(f.links, name)
}

func (f *fleet[N]) status() (pages []http.Handler) {
	for _, node := range f.nodes {
		pages = append(pages, statusOf(f.part("part", node))...)
	}
	return pages
}

func statusOf(parts ...admin.Part) []http.Handler {
	return []http.Handler{must(admin.New(admin.Config{Logger: quiet}, parts...))}
}

func background(f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

var (
	abc   = []string{"a", "b", "c"}
	quiet = slog.New(slog.DiscardHandler)
)

// A naming returns the name of the node of a start. The cluster has two such nodes, and the node a,
// whose process runs during all events.
type naming func(start int) string

func oldName(start int) string { return newName(start % 2) }

// newName has 25 bytes, like the name of a pod.
func newName(start int) string { return fmt.Sprintf("checkout-7d9c6b5f-%07d", start) }

// after returns the names of the cluster after a start. The starts 0 and 1 are the first ones.
func (name naming) after(start int) []string {
	return []string{"a", name(start - 1), name(start)}
}

func sleep(d time.Duration) func() { return func() { time.Sleep(d) } }

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s is %v, want %v", what, got, want)
	}
	return nil
}

// check and must are for the steps that set a row up.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
