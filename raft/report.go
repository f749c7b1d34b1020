package raft

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"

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
}

// The flags of a nodeReport.
const (
	reportStalled  = 1 << iota // the node has failed, or its storage or state machine does not keep up
	reportStopping             // Shutdown was called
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
	return r
}

func (r nodeReport) append(b []byte) []byte {
	b = binary.AppendUvarint(b, r.level)
	b = binary.AppendUvarint(b, r.version)
	b = binary.AppendUvarint(b, r.applied)
	return appendString(append(b, r.flags), r.reason)
}

func decodeReport(response []byte) (nodeReport, error) {
	r := codec.Reader{Rest: response}
	report := nodeReport{level: r.Uvarint(), version: r.Uvarint(), applied: r.Uvarint(), flags: r.Byte()}
	report.reason = string(r.Bytes(math.MaxInt32))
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
