package regions

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
)

// A bulkCopy brings existing data to a node that has none of it.
type bulkCopy struct {
	name    string
	largest int // the largest size of an item
	// prepare stores count items of the size of the cell, and returns the function that copies them.
	prepare func(c *cell, count int) func(context.Context) error
}

var bulkCopies = []bulkCopy{
	{"raft-snapshot", raft.DefaultMaxCommand, snapshotToNewNode},
	{"raft-log", raft.DefaultMaxCommand, logToNewNode},
	{"pbft-snapshot", pbft.MaxCommand, pbftCatchUp(true)},
	{"pbft-log", pbft.MaxCommand, pbftCatchUp(false)},
	{"quorum-repair", quorum.MaxValue, repairEmptyNode},
	{"replicate", 1 << 20, replicateToNewNode},
	{"log-follow", pubsub.MaxValue, followBacklog},
	{"log-consume", pubsub.MaxValue, consumeBacklog},
}

// The time includes the dials and the growth of the windows.
func TestAFarCopyGetsTwentyMbit(t *testing.T) {
	const total = 40e6
	for _, b := range bulkCopies {
		runCopy(t, b, 50_000, total, link{250 * ms, 100}, link{mbit: 20}.transferTime(total))
	}
}

func TestACopyWorksOnASlowLink(t *testing.T) {
	const total = 4e6
	slow := link{70 * ms, 2}
	for _, b := range bulkCopies {
		runCopy(t, b, 50_000, total, slow, 2*slow.transferTime(total))
	}
}

// A copy gets half of the link, up to 20 Mbit/s, once it has connected and found what is missing.
func TestCopiesOnRandomLinks(t *testing.T) {
	const total = 16e6
	for _, seed := range seeds(t, len(bulkCopies)) {
		random := rand.New(rand.NewPCG(uint64(seed), 1))
		b := bulkCopies[seed%len(bulkCopies)]
		size := int(drawBetween(random, 5000, float64(b.largest)))
		l := drawLink(random)
		limit := link{mbit: min(l.mbit/2, 20)}.transferTime(total) + 20*l.rtt + time.Second
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) { runCopy(t, b, size, total, l, limit) })
	}
}

func runCopy(t *testing.T, b bulkCopy, size, total int, l link, limit time.Duration) {
	t.Run(fmt.Sprintf("%s/%dB,%v,%vMbit", b.name, size, l.rtt, l.mbit), func(t *testing.T) {
		onCell(t, l, size, func(c *cell) {
			count := total / size
			copyAll := b.prepare(c, count)
			c.checkTraffic(count*size, func() {
				began := time.Now()
				require.NoError(c.t, within(10*limit, copyAll))
				took := time.Since(began)
				c.t.Logf("%.1f Mbit/s", float64(count*size)*8e-6/took.Seconds())
				if took > limit {
					c.fault("slow", fmt.Sprintf("the copy took %v, and the limit is %v", took, limit))
				}
			})
		})
	})
}

// A byteCounter is a state machine whose snapshot is as large as all its commands.
type byteCounter struct{ atomic.Int64 }

func (m *byteCounter) Apply(commands []raft.Command) error {
	for _, command := range commands {
		m.Add(int64(len(command.Data)))
	}
	return nil
}

func (m *byteCounter) Snapshot() (func(io.Writer) error, error) {
	size := m.Load()
	return func(w io.Writer) error { return errOf(io.CopyN(w, rand.NewChaCha8([32]byte{}), size)) }, nil
}

func (m *byteCounter) Restore(r io.Reader) error {
	size, err := io.Copy(io.Discard, r)
	m.Store(size)
	return err
}

func snapshotToNewNode(c *cell, count int) func(context.Context) error {
	return addVoter(c, count, raft.Config{DisableKeepEntries: true})
}

func logToNewNode(c *cell, count int) func(context.Context) error {
	return addVoter(c, count, raft.Config{DisableSnapshots: true})
}

func addVoter(c *cell, count int, config raft.Config) func(context.Context) error {
	start := func(name string, state *byteCounter, voters ...string) *raft.Node {
		config.Transport = c.join(name)
		config.Storage = raft.NewMemoryStorage()
		config.StateMachine = state
		config.Voters = voters
		n := must(raft.Start(config))
		c.closeLater(n.Close)
		return n
	}
	leader := start("a", new(byteCounter), "a")
	for range count {
		c.setUp(propose(leader, c.size))
	}
	if !config.DisableSnapshots {
		c.setUp(leader.Snapshot)
	}
	c.watchTerm([]*raft.Node{leader})
	state := new(byteCounter)
	added := start("b", state)
	return func(ctx context.Context) error {
		err := errors.Join(leader.AddVoter(ctx, "b"), added.Barrier(ctx))
		assert.EqualValues(c.t, count*c.size, state.Load())
		return err
	}
}

// repairEmptyNode restarts an owner without its data.
func repairEmptyNode(c *cell, count int) func(context.Context) error {
	writer := c.startStore(c.join("a"))
	other := c.startStore(c.join("b"))
	tr := c.join("c")
	lost := c.startStore(tr)
	for _, s := range []*quorum.Store{writer, other, lost} {
		c.setUp(s.Ready)
	}
	require.NoError(c.t, lost.Close())
	for i := range count {
		c.setUp(func(ctx context.Context) error {
			return errOf(writer.Put(ctx, fmt.Sprint(i), c.body(i), quorum.Version{}))
		})
	}
	return func(ctx context.Context) error {
		emptied := c.startStore(tr)
		err := emptied.Ready(ctx)
		assert.EqualValues(c.t, count, emptied.Stats().Keys)
		return err
	}
}

func replicateToNewNode(c *cell, count int) func(context.Context) error {
	start := func(name string, peers ...string) *replicate.Store[*crdt.LWWRegister[string]] {
		s := must(replicate.Start(crdt.NewLWWRegister[string], replicate.Config{Transport: c.join(name), Service: "s", Peers: peers}))
		c.closeLater(s.Close)
		return s
	}
	source := start("a", "a")
	for i := range count {
		err := source.Update(c.ctx, fmt.Sprint(i), func(r *crdt.LWWRegister[string]) { r.Set(1, strings.Repeat("x", c.size)) })
		require.NoError(c.t, err)
	}
	return func(ctx context.Context) error {
		require.NoError(c.t, source.SetPeers([]string{"a", "b"}))
		added := start("b", "a", "b")
		err := added.Ready(ctx)
		assert.Len(c.t, slices.Collect(added.Names()), count)
		return err
	}
}

func followBacklog(c *cell, count int) func(context.Context) error {
	client := c.backlog(count)
	return func(ctx context.Context) error {
		for _, err := range client.Follow(ctx, "t", pubsub.Oldest) {
			count--
			if err != nil || count == 0 {
				return err
			}
		}
		return fmt.Errorf("%d messages are missing", count)
	}
}

func consumeBacklog(c *cell, count int) func(context.Context) error {
	client := c.backlog(count)
	return func(ctx context.Context) error { return consume(ctx, client, 1, 500, count) }
}
