package pbft

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

// A crashPoint is what a crash leaves: the disk, and the votes that the node has sent.
type crashPoint struct {
	disk *raft.MemoryStorage
	sent []core.Statement
}

// A recordingDisk notes a crashPoint before each change, and within each Save.
type recordingDisk struct {
	*raft.MemoryStorage
	mu     sync.Mutex
	sent   []core.Statement
	points []crashPoint
}

func (d *recordingDisk) noteVote(_ string, m *core.Message) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	s := m.Statement
	s.Kind = max(s.Kind, core.Prepare) // a proposal is the vote of the primary
	if s.Kind <= core.ViewChange && !slices.Contains(d.sent, s) {
		d.sent = append(d.sent, s)
	}
	return true
}

func (d *recordingDisk) notePoint() *raft.MemoryStorage {
	d.mu.Lock()
	defer d.mu.Unlock()
	disk := d.Clone()
	d.points = append(d.points, crashPoint{disk, slices.Clone(d.sent)})
	return disk
}

func (d *recordingDisk) Save(b raft.Batch) error {
	for i := range b.Entries {
		if err := d.notePoint().Save(raft.Batch{Hard: b.Hard, Entries: b.Entries[:i]}); err != nil {
			return err
		}
	}
	return d.MemoryStorage.Save(b)
}

func (d *recordingDisk) Compact(index uint64) error {
	d.notePoint() // the snapshot is committed
	return d.MemoryStorage.Compact(index)
}

// The node is the primary, asks for another view, fetches a snapshot, and votes as a backup. The
// tests of the core show that a node which still knows its votes signs nothing else.
func TestRestartAtEveryWriteKeepsTheVotes(t *testing.T) {
	disk := new(recordingDisk)
	s := setup{checkpoints: 3, taps: map[string]tap{"a": {send: disk.noteVote}}, configure: func(name string, config *Config) {
		if name == "a" {
			disk.MemoryStorage, config.Storage = config.Storage.(*raft.MemoryStorage), disk
		}
	}}
	simulate(t, s, func(c *cluster) {
		c.propose(1, "1")
		c.Partition([]string{"a"}, []string{"b", "c", "d", "ann"})
		inject(c.nodes["a"], requestOf("bob", 1, 1, ""))
		c.propose(6, "2")
		c.pass(time.Second)
		c.Heal()
		c.expect("1222222")
		c.propose(2, "3")
		c.NotZero(c.nodes["a"].Stats().Transfers)
		c.NotZero(c.nodes["a"].Stats().ViewChanges)
	})
	for i, point := range disk.points {
		config, after := loneConfig(t), new(recordingDisk)
		config.Transport, config.Storage, config.CheckpointBatches = tap{Transport: config.Transport, send: after.noteVote}, point.disk, 3
		n, err := Start(config)
		require.NoError(t, err, "point %d", i)
		require.NoError(t, n.Close())
		require.True(t, strings.HasPrefix("122222233", config.StateMachine.(*text).String()), "point %d", i)
		for _, vote := range point.sent {
			repeated := slices.ContainsFunc(after.sent, func(s core.Statement) bool {
				return s == vote || s.Kind == vote.Kind && s.Number == vote.Number && s.View > vote.View
			})
			require.True(t, repeated || vote.Number <= n.core.Last().Number, "point %d: %+v is forgotten", i, vote)
			require.NotZero(t, n.core.FirstVote(), "point %d", i)
		}
	}
	t.Logf("%d points", len(disk.points))
}

// With the same nonce, a report from before the loss of the disk would count again.
func TestEachStartProbesWithAnotherNonce(t *testing.T) {
	nonces := map[core.Digest]bool{}
	for range 2 {
		config := loneConfig(t)
		config.Transport = tap{Transport: config.Transport, send: func(_ string, m *core.Message) bool {
			if m.Kind == core.Probe {
				nonces[m.Digest] = true
			}
			return true
		}}
		n, err := Start(config)
		require.NoError(t, err)
		require.NoError(t, n.Close())
	}
	require.Len(t, nonces, 2)
}

func TestReadyNodeHasSavedItsDecisions(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.replaceDisk("d")
		c.ready("d")
		decided := c.nodes["d"].Status().Decided
		c.crash(c.names...)
		c.start("d")
		c.Equal(decided, c.nodes["d"].Status().Decided)
	})
}

// A waitingQuerier ends each query with the error of its context.
type waitingQuerier struct {
	text
	began chan struct{}
}

func (q *waitingQuerier) Query(ctx context.Context, _ []byte) ([]byte, error) {
	close(q.began)
	<-ctx.Done()
	return nil, ctx.Err()
}

// A liar could add its own signature to such a reply.
func TestQueryThatCloseEndsGetsNoReply(t *testing.T) {
	querier := &waitingQuerier{}
	s := setup{configure: func(name string, config *Config) {
		if name == "a" {
			querier.began = make(chan struct{})
			config.StateMachine = querier
		}
	}}
	simulate(t, s, func(c *cluster) {
		query := &request{session: 1, seq: 1, operations: []operation{{query: true}}}
		query.sign(signerOf("bob"))
		waiting, err := c.nodes["a"].addRequest(encode(query.code), nil)
		c.NoError(err)
		<-querier.began
		c.NoError(c.nodes["a"].Close())
		c.Nil(waiting.answer)
	})
}
