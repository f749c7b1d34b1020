package raft_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// A reportCounter counts the requests for reports, and refuses those above a limit, as transport/tcp does.
type reportCounter struct {
	transport.Transport
	limit                         int64
	inFlight, reports, linkChecks atomic.Int64
}

func (c *reportCounter) Call(ctx context.Context, to, service string, body []byte) ([]byte, error) {
	var q peer.Request
	if q.Decode(body) != nil || q.Op != peer.OpReport {
		return c.Transport.Call(ctx, to, service, body)
	}
	if len(q.Data) > 0 {
		c.linkChecks.Add(1)
		return c.Transport.Call(ctx, to, service, body)
	}
	c.reports.Add(1)
	defer c.inFlight.Add(-1)
	if c.inFlight.Add(1) > c.limit {
		return nil, transport.ErrOverflow
	}
	return c.Transport.Call(ctx, to, service, body)
}

// manyGroups are groups on the hosts a, b and c. The test asks a, and b leads.
type manyGroups struct {
	*sim.World
	calls *reportCounter // of a
	nodes [][]*raft.Node
}

const groupCount = 20

func simulateManyGroups(t *testing.T, f func(t *testing.T, m *manyGroups)) {
	sim.Run(t, sim.Config{Faults: sim.Faults{Delay: sim.Constant(time.Millisecond)}}, func(w *sim.World) {
		t := w.T()
		m := &manyGroups{World: w, calls: &reportCounter{Transport: w.Join("a"), limit: 1000}}
		var hosts []*raft.Host
		hosts, m.nodes = startHosts(t, []transport.Transport{m.calls, w.Join("b"), w.Join("c")}, groupCount, raft.Config{})
		for _, host := range hosts {
			defer host.Close()
		}
		for _, group := range m.nodes {
			require.NoError(t, group[1].Ready(t.Context()))
			require.NoError(t, group[1].TransferLeadership(t.Context(), "b"))
		}
		time.Sleep(time.Second)
		f(t, m)
	})
}

// health checks all groups at once. The first group begins a moment earlier, so the others join its checks.
func (m *manyGroups) health() []raft.Health {
	results := make([]raft.Health, groupCount)
	var all sync.WaitGroup
	for g, group := range m.nodes {
		all.Go(func() { results[g] = must(group[0].Health(m.T().Context())) })
		if g == 0 {
			time.Sleep(time.Microsecond)
		}
	}
	all.Wait()
	return results
}

func TestGroupsShareTheChecksOfTheirLinks(t *testing.T) {
	simulateManyGroups(t, func(t *testing.T, m *manyGroups) {
		for _, h := range m.health() {
			require.Equal(t, 1, h.FailureTolerance)
		}
		require.EqualValues(t, 2, m.calls.linkChecks.Load())
		require.EqualValues(t, 3*groupCount+2, m.calls.reports.Load())

		for _, group := range m.nodes {
			require.NoError(t, group[0].TransferLeadership(t.Context(), "a"))
		}
		m.Cut("b", "c")
		for _, h := range m.health() {
			require.Equal(t, map[string][]string{"b": {"c"}, "c": {"b"}}, h.Unreachable)
			require.ErrorIs(t, h.CanStop("a"), raft.ErrUnsafe)
		}
		require.EqualValues(t, 2+4, m.calls.linkChecks.Load(), "the second chance is shared too")
	})
}

func TestGroupThatOneHostLacksSpoilsNoOtherCheck(t *testing.T) {
	simulateManyGroups(t, func(t *testing.T, m *manyGroups) {
		require.NoError(t, m.nodes[0][2].Close())
		results := m.health()
		require.True(t, results[0].Members[2].Silent)
		for _, h := range results[1:] {
			require.Nil(t, h.Unreachable)
			require.Equal(t, 1, h.FailureTolerance)
		}
	})
}

func TestSilentNodeDelaysManyGroupsAsLongAsOne(t *testing.T) {
	simulateManyGroups(t, func(t *testing.T, m *manyGroups) {
		m.Partition(abc[:2], abc[2:])
		began := m.Elapsed()
		for _, h := range m.health() {
			require.Empty(t, h.Members[1].Problem)
			require.True(t, h.Members[2].Silent)
			require.Nil(t, h.Unreachable)
		}
		require.Less(t, m.Elapsed()-began, raft.DefaultElection*5/4)
	})
}

func TestFullTransportBlamesNoMember(t *testing.T) {
	simulateManyGroups(t, func(t *testing.T, m *manyGroups) {
		m.calls.limit = 8
		for _, h := range m.health() {
			require.Equal(t, 1, h.FailureTolerance, h.Members)
		}
	})
}
