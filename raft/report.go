package raft

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/codec"
	"github.com/parley-go/parley/transport"
)

// A nodeReport is what a node says about itself in the response to opReport. The fields are
// encoded in their order. Later releases may append more.
type nodeReport struct {
	level   uint64 // see protocolLevel; if it is 0, the other fields are unknown
	version uint64 // Config.Version
	applied uint64 // Status.Applied
	flags   byte
	reason  string // why the node makes no progress; empty if it does

	group   uint64        // see Node.groupID
	saved   uint64        // the entries up to here are committed and saved
	silence time.Duration // since the last message of a leader

	saveAge, applyAge time.Duration // see watchdog

	unheard []string // only of a leader: the nodes whose replies do not arrive
}

// The flags of a nodeReport.
const (
	reportStalled  = 1 << iota // the node has failed, or its storage or state machine does not keep up
	reportStopping             // Shutdown was called
	reportNoLeader             // the node knows no leader
	reportNewDisk              // its disk does not count for majorities
)

func reportOf(n *Node) nodeReport {
	n.mu.Lock()
	defer n.mu.Unlock()
	r := nodeReport{level: protocolLevel, version: n.config.Version, applied: n.applier.index}
	r.reason = cmp.Or(n.noLeaderReason(), n.watchdog.behindReason())
	if n.failure != nil {
		r.reason = n.failure.Error()
	}
	if n.failure != nil || n.watchdog.warned || n.snapshots.fetching {
		r.flags |= reportStalled
	}
	if n.handover.stopping.Load() {
		r.flags |= reportStopping
	}
	c := n.core
	if c.Leader() == "" {
		r.flags |= reportNoLeader
	}
	if !c.Registered() {
		r.flags |= reportNewDisk
	}
	if c.Role() != core.Leader {
		r.silence = n.host.now() - c.LastContact()
	}
	for _, p := range c.Peers() {
		if c.Role() == core.Leader && n.host.now()-p.LastReply > n.config.Election {
			r.unheard = append(r.unheard, p.ID)
		}
	}
	r.group, r.saved = n.groupID(), min(c.SavedIndex(), c.CommitIndex())
	r.saveAge, r.applyAge = n.watchdog.storage.age, n.watchdog.machine.age
	return r
}

func (r nodeReport) append(b []byte) []byte {
	b = binary.AppendUvarint(b, r.level)
	b = binary.AppendUvarint(b, r.version)
	b = binary.AppendUvarint(b, r.applied)
	b = appendString(append(b, r.flags), r.reason)
	for _, v := range [...]uint64{r.group, r.saved, uint64(r.silence), uint64(r.saveAge), uint64(r.applyAge)} {
		b = binary.AppendUvarint(b, v)
	}
	b = binary.AppendUvarint(b, uint64(len(r.unheard)))
	for _, name := range r.unheard {
		b = appendString(b, name)
	}
	return b
}

func decodeReport(response []byte) (nodeReport, error) {
	r := codec.Reader{Rest: response}
	report := nodeReport{level: r.Uvarint(), version: r.Uvarint(), applied: r.Uvarint(), flags: r.Byte()}
	report.reason = string(r.Bytes(math.MaxInt32))
	report.group, report.saved = r.Uvarint(), r.Uvarint()
	report.silence, report.saveAge, report.applyAge = time.Duration(r.Uvarint()), time.Duration(r.Uvarint()), time.Duration(r.Uvarint())
	for count := r.Uvarint(); count > 0 && r.Err == nil; count-- {
		report.unheard = append(report.unheard, string(r.Bytes(transport.MaxName)))
	}
	return report, r.Err
}

// report asks a node for its report. The handler of a node of level 0 returns an error for
// this request, and the report is then empty.
func (r *requester) report(ctx context.Context, to requestTarget) (nodeReport, error) {
	response, err := r.call(ctx, to, &request{op: opReport})
	switch {
	case errors.As(err, new(*transport.RemoteError)):
		return nodeReport{}, nil
	case err != nil:
		return nodeReport{}, err
	}
	return decodeReport(response)
}
