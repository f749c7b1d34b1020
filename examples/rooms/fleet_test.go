package main

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/sim"
)

var errNoAnswer = errors.New("the database does not answer")

// A fleet runs nodes in virtual time, and sits between them and their database to inject faults.
type fleet struct {
	*sim.World
	db       database
	balancer *balancer
	stops    map[string]func()
	running  sync.WaitGroup

	down        atomic.Bool
	loseAnswers atomic.Bool  // saves commit, and return an error
	saveTime    atomic.Int64 // of every hundredth shard
	commitDelay atomic.Int64 // if set, saves return an error, and reach the database that much later

	mu    sync.Mutex
	nodes []*node
}

// withVoter starts the voter, and passes a fleet without nodes to test.
func withVoter(t *testing.T, seed uint64, test func(*fleet)) {
	sim.Run(t, sim.Config{Seed: seed, Trace: 1}, func(w *sim.World) {
		host, err := raft.NewHost(raft.HostConfig{Transport: w.Join("voter")})
		require.NoError(w.T(), err)
		defer host.Close()
		leases, err := lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{"voter"}})
		require.NoError(w.T(), err)
		defer leases.Close()
		f := &fleet{World: w, balancer: newBalancer(), stops: map[string]func(){}}
		defer f.crashAll()
		test(f)
	})
}

// runFleet starts nodes, and sends requests during the event. Then every room must answer.
func runFleet(t *testing.T, seed uint64, wrap func(database) database, nodes []string, event func(*fleet)) (r result) {
	withVoter(t, seed, func(f *fleet) {
		t, db, h := f.T(), &standInDatabase{}, newHistory()
		f.db = wrap(db)
		f.start(nodes...)
		time.Sleep(2 * time.Second) // for the voter's election
		f.visitAllRooms(h)

		stop := sendRequests(t.Context(), h, f.balancer.do)
		time.Sleep(105 * time.Millisecond) // so that the event meets running requests
		event(f)
		stop()

		f.saveTime.Store(0)
		time.Sleep(databaseTimeout)
		r = h.compare(db.stored()) // now, because the next visits could repair an overwritten room
		r.requests -= roomCount    // count only those during the event
		f.visitAllRooms(h)
		for id := range shardCount {
			require.Len(t, f.ownersOf(id), 1, "the owners of shard %d", id)
		}
		r.lost = max(r.lost, h.compare(db.stored()).lost)
		t.Logf("%+v", r)
	})
	return r
}

func (f *fleet) visitAllRooms(h *history) {
	var clients sync.WaitGroup
	for i := range roomCount {
		clients.Go(func() {
			assert.NoError(f.T(), h.send(f.T().Context(), f.balancer.do, request{Room: roomName(i), Visit: true}))
		})
		time.Sleep(time.Millisecond)
	}
	clients.Wait()
}

// ownersOf returns the nodes that would serve the shard now.
func (f *fleet) ownersOf(id int) (names []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, n := range f.nodes {
		if s := n.loaded(id); s != nil && s.owned.Err() == nil {
			names = append(names, n.transport.Local())
		}
	}
	return names
}

// load checks that no shard gets two owners, because a node becomes an owner only when its load returns.
func (f *fleet) load(ctx context.Context, id int, token lease.Token) (map[string]room, error) {
	sleep(ctx, 10*time.Millisecond)
	if f.down.Load() || ctx.Err() != nil {
		return nil, errNoAnswer
	}
	assert.Empty(f.T(), f.ownersOf(id), "shard %d gets a second owner", id)
	return f.db.load(ctx, id, token)
}

func (f *fleet) save(ctx context.Context, id int, token lease.Token, changed map[string]room) error {
	if delay := time.Duration(f.commitDelay.Load()); delay > 0 {
		f.running.Go(func() {
			time.Sleep(delay)
			_ = f.db.save(context.Background(), id, token, changed) // the node no longer waits for the result
		})
		return errNoAnswer
	}
	sleep(ctx, 10*time.Millisecond)
	if id%100 == shardOf(roomName(0))%100 {
		sleep(ctx, time.Duration(f.saveTime.Load()))
	}
	if f.down.Load() || ctx.Err() != nil {
		return errNoAnswer
	}
	err := f.db.save(ctx, id, token, changed)
	if f.loseAnswers.Load() {
		return errNoAnswer
	}
	return err
}

// A connection links one node to the database. A crashed node can start no save.
type connection struct {
	database
	node *sim.Transport
}

func (c connection) save(ctx context.Context, id int, token lease.Token, changed map[string]room) error {
	if err := c.node.Context().Err(); err != nil {
		return err
	}
	return c.database.save(ctx, id, token, changed)
}

// start starts nodes at once, and returns a second later.
func (f *fleet) start(names ...string) {
	for _, name := range names {
		t := f.Join(name)
		n, err := newNode(t, connection{f, t}, slog.New(slog.DiscardHandler))
		require.NoError(f.T(), err)
		f.mu.Lock()
		f.nodes = append(f.nodes, n)
		f.mu.Unlock()
		ctx, cancel := context.WithCancel(t.Context())
		f.stops[name] = cancel
		f.running.Go(func() {
			defer t.Close()
			assert.NoError(f.T(), n.run(ctx, "voter"))
		})
		f.balancer.add(name, n.do)
	}
	time.Sleep(time.Second)
}

// stop stops nodes gracefully and at once, and returns a second later.
func (f *fleet) stop(names ...string) {
	for _, name := range names {
		f.balancer.drain(name)
	}
	for _, name := range names {
		f.stops[name]()
		delete(f.stops, name)
	}
	time.Sleep(time.Second)
}

func (f *fleet) crash(names ...string) {
	for _, name := range names {
		f.Crash(name)
		delete(f.stops, name)
		f.running.Go(func() { f.balancer.drain(name) })
	}
}

func (f *fleet) crashAll() {
	for _, name := range slices.Sorted(maps.Keys(f.stops)) {
		f.Crash(name)
	}
	f.running.Wait()
}

func (f *fleet) rollOut() {
	for _, name := range slices.Sorted(maps.Keys(f.stops)) {
		f.start("new-" + name)
		f.stop(name)
	}
}
