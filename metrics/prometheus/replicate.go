package metrics

import (
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/internal/ops/diagnose"
)

type replicatedStore interface {
	Status() replicate.Status
	Stats() replicate.Stats
}

func writeReplicate(m sink, status replicate.Status, s replicate.Stats) {
	m.problems(diagnose.Replicated(status))
	m.flag("replicate_ready", "Whether the node has caught up since it started.", status.Ready)
	m.flag("replicate_failed", "Whether the store has stopped, or its last snapshot has failed.", status.Err != nil)
	m.gauge("replicate_values", "Values that are not deleted.", float64(s.Values))
	m.gauge("replicate_deleted_values", "Deleted names, which count toward MaxValues.", float64(s.Deleted))
	m.gauge("replicate_undecodable_values", "Values with data that this program cannot decode.", float64(len(status.Undecodable)))
	m.gauge("replicate_value_bytes", "Encoded size of the values.", float64(s.ValueBytes))
	m.gauge("replicate_history_bytes", "Memory of the deltas that are kept for peers.", float64(s.HistoryBytes))
	m.counter("replicate_updates_total", "Updates and deletions by this node.", s.Updates)
	m.counter("replicate_received_deltas_total", "Deltas that their writers have sent.", s.Received)
	m.counter("replicate_fetched_deltas_total", "Deltas that this node had missed.", s.Fetched)
	m.counter("replicate_comparisons_total", "Comparisons of all values with a peer.", s.Comparisons)
	m.counter("replicate_copied_values_total", "Values that were copied whole.", s.Copied)
	m.counter("replicate_sent_bytes_total", "Bytes that were sent to peers.", s.SentBytes)
	m.counter("replicate_dropped_messages_total", "Messages that were malformed, from another cluster, or too many for the storage.", s.DroppedMessages)
	m.counter("replicate_old_storages_total", "Times that a peer has shown that the storage is from a backup.", s.OldStorages)
	for _, p := range status.Peers {
		m := m.with("peer", p.Name)
		m.flag("replicate_peer_failing", "Whether the last repair from the peer has failed.", p.Err != nil)
		if !p.CaughtUp.IsZero() {
			m.gauge("replicate_peer_caught_up_timestamp_seconds", "The node has all that the peer had at this time.", float64(p.CaughtUp.Unix()))
		}
	}
}
