package pbft

import (
	"strconv"
	"testing"
	"time"
)

// snapshotVersionOf returns the version of the snapshot on a member's disk.
func (c *cluster) snapshotVersionOf(name string) uint8 {
	s, err := openSnapshot(c.disks[name])
	c.NoError(err)
	defer s.close()
	own, _, err := s.contents()
	c.NoError(err)
	return own.version
}

// A startup request with the seq 0, as in a log that v0.3.0 has stored, announces no version.
func TestSnapshotsChangeWhenAllMembersKnowTheVersion(t *testing.T) {
	simulate(t, setup{checkpoints: 16}, func(c *cluster) {
		expectAfterCheckpoint := func(version uint8) {
			c.propose(16, "x")
			c.pass(time.Second)
			for name := range c.nodes {
				c.Equal(version, c.snapshotVersionOf(name), name)
			}
		}
		c.crash("d")
		inject(c.nodes["a"], requestOf("d", 1, 0, ""))
		expectAfterCheckpoint(1)

		c.replaceDisk("c") // it learns from a snapshot of version 1 which members have announced
		c.start("d")
		c.ready("c", "d")
		expectAfterCheckpoint(2)

		inject(c.nodes["a"], requestOf("d", 2, 0, ""))
		c.crash("b")
		c.start("b")
		expectAfterCheckpoint(2)
	})
}

func TestMemberRepeatsAnEvictedAnnouncement(t *testing.T) {
	simulate(t, setup{checkpoints: 16}, func(c *cluster) {
		var others []*request
		for i := range uint64(maxSessions) {
			others = append(others, requestOf("d", i, 1, ""))
		}
		inject(c.nodes["a"], others...)
		c.pass(2 * time.Second)
		c.propose(16, "x")
		c.pass(time.Second)
		c.EqualValues(2, c.snapshotVersionOf("a"))
	})
}

func TestOldReplyIsDroppedAndItsCommandStaysApplied(t *testing.T) {
	s := setup{checkpoints: 4, configure: func(_ string, config *Config) { config.Timeout = 10 * time.Second }}
	simulate(t, s, func(c *cluster) {
		old := requestOf("bob", 1, 1, "old")
		repeatOld := func() *provedReply {
			r, err := c.ann.collectReplies(c.within(time.Minute), old)
			c.NoError(err)
			return r
		}
		first := repeatOld()
		c.propose(minReplyBatches+8, "x")
		c.pass(replyMemory - time.Second)
		c.Equal(first.reply, repeatOld().reply, "running nodes still have it")
		c.crash("a")
		c.start("a")
		c.pass(replyMemory + 30*time.Second)
		c.Equal(reply{expired: true, number: first.number}, repeatOld().reply)

		inject(c.nodes["a"], old)
		c.Equal(strconv.Itoa(len("old")+minReplyBatches+8+4), string(c.propose(4, "x").Result))
		c.pass(time.Second)
		for name, n := range c.nodes {
			c.Less(n.Status().Decided-n.Status().Checkpoint, uint64(4), name)
		}
	})
}
