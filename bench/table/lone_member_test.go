package table

import (
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/mem"
)

const ordersOfACustomer = 100

// A loneMember is the only node of a group. It can start again on its folder, with or without an index.
type loneMember struct {
	dir  string
	rows int

	db         *table.DB // nil until the first start
	orders     table.Table[order]
	isIndexed  bool
	byCustomer table.Index2[order, string, time.Time]
	close      func() error
}

// prepare starts and fills the member, unless an earlier row of the benchmark has.
func (m *loneMember) prepare(b *testing.B) {
	if m.db == nil {
		m.start(b, false)
		m.load(b)
	}
}

// start returns when the member has caught up.
func (m *loneMember) start(b *testing.B, isIndexed bool) {
	m.db = table.New(table.Config{MaxBytes: 1 << 30})
	m.orders = table.Of[order](m.db, "orders")
	m.isIndexed = isIndexed
	if isIndexed {
		m.byCustomer = table.By2(m.orders, func(o *order) (*string, *time.Time) { return &o.Customer, &o.Created })
	}
	transport, err := mem.NewNetwork().Join("a")
	require.NoError(b, err)
	log, err := wal.Open(m.dir, wal.Config{})
	require.NoError(b, err)
	node, err := raft.Start(raft.Config{
		Transport: transport, Storage: log, StateMachine: m.db.StateMachine(), Voters: []string{"a"},
		Logger:    slog.New(slog.DiscardHandler),
		Heartbeat: 20 * time.Millisecond, Election: 100 * time.Millisecond, // each start waits for an election
	})
	require.NoError(b, err)
	m.close = func() error { return errors.Join(node.Close(), log.Close(), transport.Close()) }
	require.NoError(b, node.Barrier(b.Context()))
}

func (m *loneMember) stop(b *testing.B) {
	if m.db != nil {
		require.NoError(b, m.close())
	}
}

func scatteredKey(n int) string { return fmt.Sprintf("%016x", uint64(n)*0x9e3779b97f4a7c15) }

func (m *loneMember) customerOf(n int) string {
	return fmt.Sprintf("customer-%05d", n%(m.rows/ordersOfACustomer))
}

func (m *loneMember) orderOf(n int) order {
	o := someOrder
	o.Customer = m.customerOf(n)
	o.Created = o.Created.Add(time.Duration(n) * time.Second)
	return o
}

func (m *loneMember) load(b *testing.B) {
	const batch = 1000
	for first := 0; first < m.rows; first += batch {
		require.NoError(b, m.db.Atomically(b.Context(), func(tx *table.Tx) error {
			for n := first; n < min(first+batch, m.rows); n++ {
				if err := m.orders.In(tx).Put(scatteredKey(n), m.orderOf(n)); err != nil {
					return err
				}
			}
			return nil
		}))
	}
}

func (m *loneMember) ensureIndex(b *testing.B, wanted bool) {
	if m.isIndexed != wanted {
		m.stop(b)
		m.start(b, wanted)
		m.awaitIndex(b)
	}
}

// awaitIndex waits until the index is built, or gone if the member does not declare it.
func (m *loneMember) awaitIndex(b *testing.B) {
	isDone := func() bool {
		indexes := m.db.Stats().Indexes
		if m.isIndexed {
			return len(indexes) == 1 && indexes[0].Ready
		}
		return len(indexes) == 0
	}
	require.Eventually(b, isDone, 5*time.Minute, time.Millisecond)
}
