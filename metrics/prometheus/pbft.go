package metrics

import (
	"github.com/parley-go/parley/internal/ops/diagnose"
	"github.com/parley-go/parley/pbft"
)

type pbftNode interface {
	Status() pbft.Status
	Stats() pbft.Stats
}

func writePBFT(m sink, node pbftNode) {
	status, s := node.Status(), node.Stats()
	var peers []pbft.PeerStatus
	if n, ok := node.(interface{ Peers() []pbft.PeerStatus }); ok {
		peers = n.Peers()
	}
	m.problems(diagnose.PBFT(status, peers))
	m.flag("pbft_ready", "1 if the node has caught up since its start, and votes.", status.Ready)
	m.flag("pbft_problem", "1 if Status names a problem.", status.Problem != "")
	m.gauge("pbft_view", "Primaries that the node has given up on for the next batch.", float64(status.View))
	m.gauge("pbft_decided_batch", "Number of the last applied batch.", float64(status.Decided))
	m.gauge("pbft_checkpoint_batch", "Number of the last batch in the snapshot.", float64(status.Checkpoint))
	m.gauge("pbft_log_bytes", "Memory of the decided batches that the node keeps.", float64(status.LogBytes))
	m.gauge("pbft_waiting_requests", "Requests that are not decided.", float64(status.Waiting))
	m.counter("pbft_batches_total", "Applied batches.", s.Batches)
	m.counter("pbft_commands_total", "Applied commands.", s.Commands)
	m.counter("pbft_view_changes_total", "Times that the node has asked for another primary.", s.ViewChanges)
	m.counter("pbft_checkpoints_total", "Snapshots that enough members have signed.", s.Checkpoints)
	m.counter("pbft_transfers_total", "Snapshots that were fetched and restored.", s.Transfers)
	m.counter("pbft_rejected_total", "Messages, requests and pieces that were malformed, forged or unjustified.", s.Rejected)
	m.counter("pbft_dropped_total", "Messages and requests beyond the limit for their sender.", s.Dropped)
}
