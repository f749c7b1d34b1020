package recovery

import (
	"context"
	"io"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

const port = ":7000"

var (
	quiet = slog.New(slog.DiscardHandler)
	order = []byte("order") // the body of each request
)

// A node is one run of a process.
type node struct {
	cell    *cell
	name    string
	machine *sim.Transport
	call    call
	groups  []*raft.Node
	stops   []func()
}

// stop ends the parts of a node that has crashed.
func (n *node) stop() {
	for _, stop := range slices.Backward(n.stops) {
		stop()
	}
}

// leadAllGroups makes the node the leader of its Raft groups.
func (n *node) leadAllGroups() error {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, group := range n.groups {
		if err := group.Ready(ctx); err != nil {
			return err
		}
		if err := group.TransferLeadership(ctx, n.name); err != nil {
			return err
		}
	}
	return nil
}

// closeAtStop closes a part when the node stops, and returns that part.
func closeAtStop[T io.Closer](n *node, part T) T {
	n.stops = append(n.stops, func() { _ = part.Close() }) // can fail, because the disk is gone
	return part
}

func (n *node) listen() *tcp.Transport { return n.listenWith(tcp.Config{}) }

func (n *node) listenWith(config tcp.Config) *tcp.Transport {
	config.Plaintext = true
	config.Logger = quiet
	config.Listener = must(n.machine.Listen("tcp", port))
	config.Resolve = func(name string) (string, error) { return name + port, nil }
	config.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
		return n.machine.DialContext(ctx, "tcp", addr)
	}
	return closeAtStop(n, must(tcp.Listen(n.name, "", config)))
}

func (n *node) openWAL() *wal.Log {
	return closeAtStop(n, must(wal.Open("/data", wal.Config{Machine: n.machine, SegmentSize: 1 << 20})))
}

// syncDisk stands for the disk of a part that cannot use the simulated one.
func (n *node) syncDisk() {
	time.Sleep(2 * time.Millisecond)
	for n.cell.disksStalled.Load() && n.machine.Context().Err() == nil {
		time.Sleep(time.Second)
	}
}

func newRing() *ring.Ring {
	return must(ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"}))
}

// A keyFunc returns the key of a call.
type keyFunc func(number int) string

func hotKey(int) string          { return "key" }
func manyKeys(number int) string { return "key" + strconv.Itoa(number) }

// keyOf returns one hot key, which the server owns in newRing and in a cache.
func keyOf(server string) keyFunc {
	owners := newRing()
	for number := 0; ; number++ {
		key := manyKeys(number)
		if owner, _ := owners.Owner(key); owner == server {
			return func(int) string { return key }
		}
	}
}

// unnumbered makes a call of a method that needs only a context.
func unnumbered(f func(context.Context) error) call {
	return func(ctx context.Context, _ int) error { return f(ctx) }
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func errorOf[T any](_ T, err error) error { return err }
