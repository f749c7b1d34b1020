package pbft

import (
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
