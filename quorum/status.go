package quorum

import (
	"context"
	"slices"
	"sync/atomic"
)

// Ready waits until this node has recovered and counts for all its keys. In a rolling
// restart, the next node may restart then. A node that restarts with its data is ready
// at once. A node without data first copies its keys from other members. When a cluster
// starts for the first time, no node is ready until all members have started. A node
// that is not a member is ready when it has reached a member that is. A node stays ready
// if its Storage fails later. Status.Err reports that.
//
// Errors: [ErrClosed], or the error of ctx together with those of the peers.
func (n *node) Ready(ctx context.Context) error {
	if s, err := n.waitForState(ctx, (*state).isReady); err != nil {
		return s.withLastErrors(err)
	}
	return nil
}

// Status describes a node and the members as it knows them.
type Status struct {
	Node        string
	Member      bool         // the node is in Epoch, or is still leaving
	Ready       bool         // see [Store.Ready]
	Incarnation uint64       // changes when the node starts without its data
	Epoch       Epoch        // the latest one that the node knows
	Changing    bool         // keys are still moving to the owners of Epoch
	Peers       []PeerStatus // the other members, sorted by name
	Err         error        // why the node cannot write to its Storage, or nil; alert on it
}

// PeerStatus describes another member as this node knows it.
type PeerStatus struct {
	Node             string
	Incarnation      uint64 // of the peer; 0 if this node does not know it yet
	KnowsIncarnation bool   // the peer knows the incarnation of this node, so that its acknowledgements count
	Copied           bool   // this node has copied everything that the peer had
	Reachable        bool   // the peer answered in the last round of repair
	Equal            bool   // that round found no difference
	Err              error  // why that round failed, or nil

	// Deprecated: Use KnowsIncarnation.
	Met bool
}

// Status returns the present state of the node. The caller may modify it.
func (n *node) Status() Status {
	s := n.state.Load()
	status := Status{
		Node: n.self, Member: s.isMember(), Ready: s.isReady(), Incarnation: s.incarnation, Err: s.saveErr,
		Epoch: s.view.epochs[newSide], Changing: s.view.isChanging(),
	}
	if err := n.records.writeErr.Load(); err != nil && status.Err == nil {
		status.Err = *err
	}
	status.Epoch.Nodes = slices.Clone(status.Epoch.Nodes)
	for _, p := range s.peers {
		if p.name != n.self {
			status.Peers = append(status.Peers, PeerStatus{
				Node: p.name, Incarnation: p.incarnation, Copied: p.copiedReport != nil, Equal: p.equal, Err: p.err,
				KnowsIncarnation: p.report != nil && p.report.yourIncarnation == s.incarnation,
				Reachable:        p.report != nil && p.failures == 0,
			}.withDeprecatedFields())
		}
	}
	return status
}

// Stats has counts since the node started, and present sizes.
type Stats struct {
	Reads             uint64 // calls of Get
	Writes            uint64 // calls of Put and Delete
	Failed            uint64 // reads and writes that failed after they had called other nodes
	WriteBacks        uint64 // reads that had to wait until W owners had the value
	ReadRepairs       uint64 // owners that were updated in the background after a read
	Copied            uint64 // records that repair has changed on this node, also after a lost disk or in a new epoch
	RepairRounds      uint64 // complete comparisons with one peer
	RepairBytes       uint64 // of the requests and replies of this node's comparisons
	TombstonesRemoved uint64 // after Config.TombstoneLifetime
	HintsDelivered    uint64 // hints that have reached all owners
	HintsDropped      uint64 // hints that were too old or exceeded a limit

	Keys       int // keys with a value on this node
	Tombstones int // deleted keys that this node still remembers
	Hints      int // keys with a hint on this node
	Background int // operations that continue in the background

	// Deprecated: Use ReadRepairs.
	Repaired uint64
	// Deprecated: Use WriteBacks.
	WrittenBack uint64
}

type counters struct {
	reads, writes, failed, writeBacks, readRepairs       atomic.Uint64
	copied, repairRounds, repairBytes, tombstonesRemoved atomic.Uint64
	hintsDelivered, hintsDropped                         atomic.Uint64
}

// Stats returns the counts. They are not read atomically, so a concurrent operation may
// appear in only some of them.
func (n *node) Stats() Stats {
	keys, tombstones := n.records.index.counts()
	return Stats{
		Reads:             n.stats.reads.Load(),
		Writes:            n.stats.writes.Load(),
		Failed:            n.stats.failed.Load(),
		WriteBacks:        n.stats.writeBacks.Load(),
		ReadRepairs:       n.stats.readRepairs.Load(),
		Copied:            n.stats.copied.Load(),
		RepairRounds:      n.stats.repairRounds.Load(),
		RepairBytes:       n.stats.repairBytes.Load(),
		TombstonesRemoved: n.stats.tombstonesRemoved.Load(),
		HintsDelivered:    n.stats.hintsDelivered.Load(),
		HintsDropped:      n.stats.hintsDropped.Load(),
		Keys:              keys,
		Tombstones:        tombstones,
		Hints:             n.hints.len(),
		Background:        int(n.background.Load()),
	}.withDeprecatedFields()
}
