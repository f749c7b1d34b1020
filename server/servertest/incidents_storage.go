package servertest

import (
	"context"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// This file has the incidents in which the storage of a node fails without an error.

// deleteFiles deletes the data directory, or that of one group, under one or all running members.
func (c *cluster) deleteFiles(h *host) {
	hosts := oneOf(c.rand, []*host{h}, c.members())
	dir := filepath.Join(dataDir, oneOf(c.rand, "", "", stateGroup, leaseGroup))
	remove, what := (*faultdisk.Disk).RemoveAll, dir+" is"
	if c.rand.IntN(2) == 0 {
		remove, what = removeFiles, "the files in "+dir+" are"
	}
	c.log.notef("%s deleted under the running nodes %v", what, hosts)
	for _, h := range hosts {
		remove(h.process().disk(), dir)
	}
	for _, h := range hosts {
		c.checkReports(ruleDanger, h, diagnose.StorageFailed, noticeTime)
	}
	c.within(settleTime, func() bool { return false }) // the nodes must keep running until the operator comes
	if calm := c.survey().calm; len(calm) > 0 {
		c.failf(ruleDanger, "the files of %v are deleted, and %v report no problems", hosts, calm)
	}
	switch {
	case c.log.failed():
	case len(hosts) == 1:
		c.log.notef("replace the disk of %s", withRole(h))
		c.wipe(h)
	default:
		c.restoreAll(c.backUp(h))
	}
}

// removeFiles deletes the files below a directory, and keeps all directories.
func removeFiles(disk *faultdisk.Disk, dir string) {
	for _, file := range disk.Files() {
		if strings.HasPrefix(file, dir+string(filepath.Separator)) {
			disk.RemoveAll(file)
		}
	}
}

// blockSnapshot lets a snapshot hang. Then the snapshot goes on, or the operator kills the node.
func (c *cluster) blockSnapshot(h *host) {
	const limit = 90 * time.Second // a node waits for a minute, because a snapshot may be slow
	c.log.notef("the snapshots of %s hang", withRole(h))
	p := h.process()
	resume := p.replica.blockSnapshots()
	// The call begins a snapshot at once, and then times out.
	_ = p.call(time.Second, func(ctx context.Context, p *process) error { return p.Server.Node.Snapshot(ctx) })
	time.Sleep(settleTime)
	c.checkProgress(c.load.jobRanSince(time.Now().Add(-maxJobGap)))
	c.checkReports(ruleDanger, h, diagnose.SnapshotFailed, limit-settleTime)
	if c.rand.IntN(2) == 0 {
		c.reboot(h)
		return
	}
	c.log.notef("the snapshot of %v goes on", h)
	resume()
}

// loseLastEntry restarts a follower without an entry that it has acknowledged, as after a disk has
// reported a sync too early. The leader stays, and must send the entry again.
func (c *cluster) loseLastEntry(*host) {
	h, group := c.follower(), oneOf(c.rand, groups()...)
	c.log.notef("%s crashes, and loses the last entry of the group %q", withRole(h), group)
	h.supervisor.crash()
	if err := c.withLog(h, group, removeLastEntry); err != nil {
		c.failf(ruleHealing, "the log of %v cannot be changed: %v", h, err)
		return
	}
	c.start(h)
	if !c.becomesReady(h, maxOutage) {
		c.failf(ruleProgress, "%v has not caught up for %v", h, maxOutage)
	}
}

// removeLastEntry saves the entry before the last one again. It does nothing if a snapshot has one of them.
func removeLastEntry(log *wal.Log) error {
	state, err := log.Load()
	if err != nil {
		return err
	}
	entries := slices.DeleteFunc(slices.Clone(state.Entries), func(e raft.Entry) bool { return e.Index <= state.Snapshot.Index })
	if len(entries) < 2 {
		return nil
	}
	newLast := entries[len(entries)-2]
	state.Hard.Commit = min(state.Hard.Commit, newLast.Index)
	return log.Save(raft.Batch{Hard: state.Hard, Entries: []raft.Entry{newLast}})
}
