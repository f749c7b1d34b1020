package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

const publicService = "public" // stands for your API

type scenario struct {
	firstNodes, addedNodes int
	ttl                    time.Duration
	onPostgres             bool // uses the server in PARLEY_POSTGRES, and also freezes a node
}

// A demo starts a process for each node. Its own process has the voter, the clients and the stand-in database.
type demo struct {
	out       io.Writer
	transport transport.Transport
	leases    *lease.Leases
	standIn   standInDatabase
	schema    *demoSchema // nil with the stand-in
	history   *history
	balancer  *balancer
	nodes     map[string]*process.Process
	frozen    string       // the name of a node
	holders   []lease.Info // of the shards, when they last settled
}

// runDemoNode is the process of one node. Its name is its address, so the nodes need no discovery.
// Without a schema, it uses the stand-in database.
func runDemoNode(ctx context.Context, address, demoAddress, schemaName string) error {
	t, err := tcp.Listen(address, address, tcp.Config{Plaintext: true}) // only for the demo; set TLS instead
	if err != nil {
		return err
	}
	defer func() { _ = t.Close() }()
	var db database = remoteDatabase{t, demoAddress}
	if schemaName != "" {
		pools, err := openSchema(ctx, schemaName)
		if err != nil {
			return err
		}
		defer pools.close()
		db = pools
	}
	n, err := newNode(t, db, slog.Default())
	if err != nil {
		return err
	}
	serveJSON(t, publicService, n.do)
	return n.run(ctx, demoAddress) // the demo drains a node before it sends SIGTERM
}

func runDemo(ctx context.Context, out io.Writer, s scenario) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	t, err := tcp.Listen(listener.Addr().String(), "", tcp.Config{Listener: listener, Plaintext: true})
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	defer func() { _ = t.Close() }()
	host, err := raft.NewHost(raft.HostConfig{Transport: t})
	if err != nil {
		return err
	}
	defer func() { _ = host.Close() }()
	// One voter in memory is only for the demo. Run three with disks.
	leases, err := lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{t.Local()}, TTL: s.ttl})
	if err != nil {
		return err
	}
	defer func() { _ = leases.Close() }()

	d := &demo{out: out, transport: t, leases: leases, history: newHistory(), balancer: newBalancer(), nodes: map[string]*process.Process{}}
	if s.onPostgres {
		d.schema, err = createSchema(ctx)
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, d.schema.drop()) }()
	} else {
		serveDatabase(t, &d.standIn)
	}
	defer func() {
		for _, p := range d.nodes {
			p.Kill()
		}
	}()
	return d.play(ctx, s)
}

// A step is one row of the demo's table.
type step struct {
	name string
	run  func(context.Context) error
}

func (d *demo) steps(s scenario) []step {
	steps := []step{
		{"scale up", func(ctx context.Context) error { return d.addNodes(ctx, s.addedNodes) }},
		{"roll out", d.rollOut},
	}
	if s.onPostgres && process.CanFreeze {
		steps = append(steps, step{"freeze one", d.freezeNode}, step{"wake it up", d.wakeNode})
	}
	return append(steps, step{"kill a node", d.killNode})
}

func (d *demo) play(ctx context.Context, s scenario) error {
	where := "a stand-in in memory"
	if s.onPostgres {
		where = "the schema " + d.schema.name
	}
	fmt.Fprintf(d.out, "The nodes are processes, %d at first, and share %d shards. The database is %s.\n", s.firstNodes, shardCount, where)
	fmt.Fprintf(d.out, "Clients send %d requests a second to %d rooms, through all nodes, and wait %v for each.\n", requestsPerSecond, roomCount, clientTimeout)
	fmt.Fprintf(d.out, "A node that stops hands its shards over. Those of a killed node wait up to %v for their leases.\n\n", s.ttl)
	if err := d.addNodes(ctx, s.firstNodes); err != nil {
		return err
	}
	fmt.Fprintln(d.out, "step         nodes   time  moved shards  requests  failed  lost updates  stale reads")
	for _, step := range d.steps(s) {
		if err := d.measure(ctx, step); err != nil {
			return fmt.Errorf("%s: %w", step.name, err)
		}
	}
	if err := d.visitAllRooms(ctx); err != nil {
		return err
	}
	found, err := d.compare(ctx)
	if err != nil {
		return err
	}
	if found.violations != (violations{}) {
		return fmt.Errorf("the answers and the database disagree: %+v", found.violations)
	}
	fmt.Fprintln(d.out, "\nOK: every room answers again, and the database has every answered update.")
	return nil
}

func (d *demo) visitAllRooms(ctx context.Context) error {
	policy := retry.Policy{Attempts: 10, Retryable: func(error) bool { return true }}
	for i := range roomCount {
		err := retry.Run(ctx, policy, func(ctx context.Context) error {
			return d.history.send(ctx, d.balancer.do, request{Room: roomName(i), Visit: true})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// compare checks all answers so far against the database.
func (d *demo) compare(ctx context.Context) (result, error) {
	if d.schema == nil {
		return d.history.compare(d.standIn.stored()), nil
	}
	stored, err := d.schema.stored(ctx)
	if err != nil {
		return result{}, err
	}
	return d.history.compare(stored), nil
}

// measure sends requests during a step, and prints its row.
func (d *demo) measure(ctx context.Context, s step) error {
	before, err := d.compare(ctx)
	if err != nil {
		return err
	}
	start, holders := time.Now(), d.holders
	stop := sendRequests(ctx, d.history, d.balancer.do)
	err = s.run(ctx)
	stop()
	if err != nil {
		return err
	}
	moved := 0
	for i, holder := range d.holders {
		if holder.Node != holders[i].Node {
			moved++
		}
	}
	after, err := d.compare(ctx)
	if err != nil {
		return err
	}
	fmt.Fprintf(d.out, "%-11s %6d %5.1fs %13d %9d %7d %13d %12d\n", s.name, len(d.nodes), time.Since(start).Seconds(), moved,
		after.requests-before.requests, after.failed-before.failed, after.lost-before.lost, after.stale-before.stale)
	return nil
}

func (d *demo) addNodes(ctx context.Context, count int) error {
	schemaName := ""
	if d.schema != nil {
		schemaName = d.schema.name
	}
	for range count {
		addresses, err := process.FreeAddresses(1)
		if err != nil {
			return err
		}
		name := addresses[0]
		d.nodes[name], err = process.Start(os.Stderr, name, d.transport.Local(), schemaName)
		if err != nil {
			return err
		}
		if err := d.waitUntilSettled(ctx); err != nil {
			return err
		}
		d.addToBalancer(name)
	}
	return nil
}

func (d *demo) addToBalancer(name string) {
	d.balancer.add(name, func(ctx context.Context, r request) (room, error) {
		return callJSON[room](ctx, d.transport, name, publicService, r)
	})
}

func (d *demo) rollOut(ctx context.Context) error {
	for _, old := range slices.Sorted(maps.Keys(d.nodes)) {
		if err := d.addNodes(ctx, 1); err != nil {
			return err
		}
		d.balancer.drain(old)
		if err := d.nodes[old].Stop(ctx); err != nil {
			return err
		}
		delete(d.nodes, old)
	}
	return d.waitUntilSettled(ctx)
}

// freezeNode ends when all rooms have answered without the frozen node, whose connections stay open.
func (d *demo) freezeNode(ctx context.Context) error {
	d.frozen = d.holders[0].Node
	if err := d.nodes[d.frozen].Freeze(); err != nil {
		return err
	}
	d.balancer.drain(d.frozen)
	if err := d.waitUntilSettled(ctx); err != nil {
		return err
	}
	return d.visitAllRooms(ctx)
}

// wakeNode sends requests to the node at once, while it may still take itself for an owner.
func (d *demo) wakeNode(ctx context.Context) error {
	d.addToBalancer(d.frozen)
	if err := d.nodes[d.frozen].Resume(); err != nil {
		return err
	}
	d.frozen = ""
	return d.waitUntilSettled(ctx)
}

func (d *demo) killNode(ctx context.Context) error {
	name := d.holders[0].Node
	d.nodes[name].Kill()
	delete(d.nodes, name)
	d.balancer.drain(name)
	return d.waitUntilSettled(ctx)
}

// waitUntilSettled waits until the lease of each shard is where a ring of the running nodes puts it.
func (d *demo) waitUntilSettled(ctx context.Context) error {
	want, err := ring.New(ring.Config{})
	if err != nil {
		return err
	}
	for name := range d.nodes {
		if err := want.Add(ring.Node{Name: name}); err != nil {
			return err
		}
	}
	want.Remove(d.frozen)
	misplaced := func(holder lease.Info) bool {
		owner, _ := want.Owner(holder.Name)
		return holder.Node != owner
	}
	for ; ; sleep(ctx, 50*time.Millisecond) {
		for name, p := range d.nodes {
			select {
			case <-p.Exited():
				return errors.Join(fmt.Errorf("node %s has ended", name), p.Wait())
			default:
			}
		}
		d.holders, err = d.leases.List(ctx, shardPrefix)
		if err != nil {
			return fmt.Errorf("the shards have not settled: %w", err)
		}
		if len(d.holders) == shardCount && !slices.ContainsFunc(d.holders, misplaced) {
			return nil
		}
	}
}
