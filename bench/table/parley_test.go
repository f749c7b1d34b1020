package table

import (
	"context"
	"encoding/gob"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
)

// tables stores plain values as byte slices, which are not encoded.
type tables struct {
	db     *table.DB
	plain  table.Table[[]byte]
	orders table.Table[order]
}

func (p tables) put(ctx context.Context, key, value string) error {
	return p.plain.Put(ctx, key, []byte(value))
}

func (p tables) get(ctx context.Context, key string) (string, error) {
	r, err := p.plain.Get(ctx, key)
	return string(r.Value), err
}

func (p tables) getLocal(ctx context.Context, key string) (string, error) {
	r, err := p.plain.Local().Get(ctx, key)
	return string(r.Value), err
}

func (p tables) scan(ctx context.Context, prefix string) (values []string, _ error) {
	for r, err := range p.plain.Scan(ctx, prefix, "") {
		if err != nil {
			return nil, err
		}
		values = append(values, string(r.Value))
	}
	return values, nil
}

func (p tables) update(ctx context.Context, key string, f func(string) string) error {
	_, err := p.plain.Update(ctx, key, func(v *[]byte, _ bool) error { *v = []byte(f(string(*v))); return nil })
	return err
}

func (p tables) transact(ctx context.Context, key string, f func(string) string) error {
	return p.db.Atomically(ctx, func(tx *table.Tx) error {
		r, err := p.plain.In(tx).Get(key)
		if err != nil && !errors.Is(err, table.ErrNotFound) {
			return err
		}
		return p.plain.In(tx).Put(key, []byte(f(string(r.Value))))
	})
}

func (p tables) putOrder(ctx context.Context, key string, o order) error {
	return p.orders.Put(ctx, key, o)
}

func (p tables) getOrder(ctx context.Context, key string) (order, error) {
	r, err := p.orders.Get(ctx, key)
	return r.Value, err
}

func (p tables) updateOrder(ctx context.Context, key string, f func(*order)) error {
	_, err := p.orders.Update(ctx, key, func(o *order, _ bool) error { f(o); return nil })
	return err
}

func (p tables) watch(ctx context.Context, key string, ready, seen func()) {
	for e := range p.plain.Watch(ctx, key, "") {
		if e.State != nil {
			ready()
		}
		for range e.Changes {
			seen()
		}
	}
}

type byHand struct {
	s       *server.Server
	mu      sync.RWMutex
	rows    map[string]string
	changed chan struct{}
}

func (h *byHand) Apply(commands []raft.Command) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, c := range commands {
		f := strings.Split(string(c.Data), "\x00")
		if len(f) == 3 && h.rows[f[0]] != f[2] {
			commands[i].Result = []byte{1}
		} else {
			h.rows[f[0]] = f[1]
		}
	}
	close(h.changed)
	h.changed = make(chan struct{})
	return nil
}

func (h *byHand) Snapshot() (func(io.Writer) error, error) {
	rows := maps.Clone(h.rows)
	return func(w io.Writer) error { return gob.NewEncoder(w).Encode(rows) }, nil
}

func (h *byHand) Restore(r io.Reader) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	clear(h.rows)
	return gob.NewDecoder(r).Decode(&h.rows)
}

func (h *byHand) local(key string) (string, <-chan struct{}) {
	h.mu.RLock()
	defer h.mu.RUnlock()
	return h.rows[key], h.changed
}

func (h *byHand) put(ctx context.Context, key, value string) error {
	_, err := h.s.Propose(ctx, []byte(key+"\x00"+value))
	return err
}

func (h *byHand) get(ctx context.Context, key string) (string, error) {
	err := h.s.Node.Barrier(ctx)
	value, _ := h.local(key)
	return value, err
}

func (h *byHand) getLocal(_ context.Context, key string) (string, error) {
	value, _ := h.local(key)
	return value, nil
}

func (h *byHand) scan(ctx context.Context, prefix string) (values []string, err error) {
	if err := h.s.Node.Barrier(ctx); err != nil {
		return nil, err
	}
	h.mu.RLock()
	defer h.mu.RUnlock()
	var found []string
	for key := range h.rows {
		if strings.HasPrefix(key, prefix) {
			found = append(found, key)
		}
	}
	slices.Sort(found)
	for _, key := range found {
		values = append(values, h.rows[key])
	}
	return values, nil
}

func (h *byHand) update(ctx context.Context, key string, f func(string) string) error {
	for {
		old, err := h.get(ctx, key)
		if err != nil {
			return err
		}
		refused, err := h.s.Propose(ctx, []byte(key+"\x00"+f(old)+"\x00"+old))
		if err != nil || len(refused) == 0 {
			return err
		}
	}
}

func (h *byHand) watch(ctx context.Context, key string, ready, seen func()) {
	last, changed := h.local(key)
	for ready(); ; {
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		var value string
		if value, changed = h.local(key); value != last {
			last = value
			seen()
		}
	}
}

func startTables(b testing.TB) []member {
	return startServers(b, func(start func(raft.StateMachine) *server.Server) member {
		db := table.New(table.Config{})
		start(db.StateMachine())
		return tables{db, table.Of[[]byte](db, "plain"), table.Of[order](db, "orders")}
	})
}

func startByHand(b testing.TB) []member {
	return startServers(b, func(start func(raft.StateMachine) *server.Server) member {
		h := &byHand{rows: map[string]string{}, changed: make(chan struct{})}
		h.s = start(h)
		return withJSON{h}
	})
}

func listen(b testing.TB) net.Listener {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(b, err)
	return l
}

func startServers(b testing.TB, newMember func(start func(raft.StateMachine) *server.Server) member) (members []member) {
	names, listeners := []string{"a", "b", "c"}, []net.Listener{listen(b), listen(b), listen(b)}
	var seeds []string
	for _, l := range listeners {
		seeds = append(seeds, l.Addr().String())
	}
	var servers []*server.Server
	for i, name := range names {
		members = append(members, newMember(func(m raft.StateMachine) *server.Server {
			s, err := server.Start(server.Config{
				Cluster: "bench", Name: name, Listener: listeners[i], Seeds: seeds, Voters: names, Dir: b.TempDir(),
				Plaintext: true, Logger: slog.New(slog.DiscardHandler), Raft: raft.Config{StateMachine: m},
			})
			require.NoError(b, err)
			b.Cleanup(func() { _ = s.Close() })
			servers = append(servers, s)
			return s
		}))
	}
	require.NoError(b, servers[0].StartNewCluster())
	for i, s := range servers {
		if require.NoError(b, s.Node.Ready(b.Context())); s.Node.Status().Role == raft.Leader {
			members[0], members[i] = members[i], members[0]
		}
	}
	return members
}
