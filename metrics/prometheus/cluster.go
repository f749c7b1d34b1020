package metrics

import (
	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/tcp"
)

// This file has the metrics of the packages for clusters.

func writeRaft(m sink, status raft.Status, s raft.Stats) {
	m = m.with("group", status.Group)
	m.flag("raft_leader", "1 if this node is the leader.", status.Role == "leader")
	m.flag("raft_has_leader", "1 if this node knows a leader. If it is 0 on all nodes, no commands are applied.", status.Leader != "")
	m.flag("raft_failed", "1 if the node has stopped because its storage or its state machine has failed.", status.Failure != nil)
	m.gauge("raft_term", "The present term. It grows with each election.", float64(status.Term))
	m.gauge("raft_last_index", "Index of the last entry in the log.", float64(status.Last))
	m.gauge("raft_committed_index", "Index of the last entry that is known to be committed.", float64(status.Commit))
	m.gauge("raft_applied_index", "Index of the last entry that the state machine has applied.", float64(status.Applied))
	m.gauge("raft_uncommitted_bytes", "Entries that wait for disks and followers.", float64(status.Uncommitted))
	m.gauge("raft_unapplied_bytes", "Committed entries that wait for the state machine.", float64(status.Unapplied))
	if status.Role == "leader" {
		for _, peer := range status.Peers {
			m := m.with("peer", peer.Node)
			m.flag("raft_peer_active", "1 if the follower has replied within the last election timeout. Only the leader has this metric.", peer.Active)
			m.gauge("raft_peer_lag_entries", "Entries that the follower has not saved yet. Only the leader has this metric.", float64(status.Last-min(status.Last, peer.Match)))
		}
	}
	m.counter("raft_elected_total", "How often this node became the leader.", s.Elected)
	m.counter("raft_proposed_commands_total", "Commands that this node has added to the log as the leader.", s.Proposed)
	m.counter("raft_forwarded_total", "Commands and reads that this node has forwarded to the leader.", s.Forwarded)
	m.counter("raft_overloaded_commands_total", "Commands that were dropped because too many were waiting.", s.Overloaded)
	m.counter("raft_applied_entries_total", "Entries that the state machine has applied.", s.Applied)
	m.counter("raft_reads_total", "Reads that this node has confirmed as the leader.", s.Reads)
	m.counter("raft_saves_total", "Writes to the storage.", s.Saves)
	const snapshots = "Snapshots, by their source: own state, or copied from another node."
	m.with("source", "own").counter("raft_snapshots_total", snapshots, s.Snapshots)
	m.with("source", "copied").counter("raft_snapshots_total", snapshots, s.Fetched)
	m.counter("raft_received_requests_total", "Requests from other nodes.", s.Requests)
	m.counter("raft_refused_messages_total", "Messages with entries that were ignored because the state machine was too slow.", s.IgnoredAppends)
	m.counter("raft_sent_messages_total", "Messages to other nodes.", s.Sent)
	m.counter("raft_sent_bytes_total", "The size of the messages to other nodes.", s.SentBytes)
	m.counter("raft_lost_messages_total", "Messages that the transport did not accept.", s.SendFailures)
}

func writeTransport(m sink, s tcp.Stats) {
	m.counter("transport_accepted_connections_total", "TCP connections that were accepted.", s.Accepted)
	m.counter("transport_refused_connections_total", "TCP connections that were closed during the handshake, for example because of a wrong certificate.", s.Refused)
	for _, p := range s.Peers {
		writePeer(m.with("peer", p.Name), p)
	}
}

func writePeer(m sink, p tcp.PeerStats) {
	m.flag("transport_peer_connected", "1 if there is a connection to the peer.", p.Up)
	m.gauge("transport_peer_round_trip_seconds", "Round-trip time of the last ping.", p.RTT.Seconds())
	m.gauge("transport_peer_queued_bytes", "Data that waits to be written.", float64(p.Queued))
	m.gauge("transport_peer_running_calls", "Calls that wait for a response.", float64(p.CallsInFlight))
	m.counter("transport_peer_connections_total", "Connections, made by either side.", p.Connects)
	m.counter("transport_peer_dial_failures_total", "Failed attempts to connect.", p.DialFailures)
	m.counter("transport_peer_overflows_total", "Messages and calls that were refused because a limit was reached.", p.Overflows)
	m.counter("transport_peer_dropped_messages_total", "Messages that could not be sent or had no handler, and responses that came too late.", p.Dropped)
	for _, d := range []struct {
		direction                            string
		messages, requests, responses, bytes uint64
	}{
		{"sent", p.MessagesSent, p.RequestsSent, p.ResponsesSent, p.BytesSent},
		{"received", p.MessagesReceived, p.RequestsReceived, p.ResponsesReceived, p.BytesReceived},
	} {
		m := m.with("direction", d.direction)
		m.with("kind", "message").counter("transport_peer_messages_total", "Messages, requests and responses.", d.messages)
		m.with("kind", "request").counter("transport_peer_messages_total", "Messages, requests and responses.", d.requests)
		m.with("kind", "response").counter("transport_peer_messages_total", "Messages, requests and responses.", d.responses)
		m.counter("transport_peer_bytes_total", "Bytes of bodies and service names.", d.bytes)
	}
}

func writeQuorum(m sink, status quorum.Status, s quorum.Stats) {
	m.flag("quorum_ready", "1 if the node has recovered and counts for reads.", status.Ready)
	m.with("operation", "read").counter("quorum_operations_total", "Reads and writes.", s.Reads)
	m.with("operation", "write").counter("quorum_operations_total", "Reads and writes.", s.Writes)
	m.counter("quorum_failed_operations_total", "Reads and writes that failed.", s.Failed)
	m.counter("quorum_write_backs_total", "Reads that had to wait until enough owners had the value.", s.WriteBacks)
	m.counter("quorum_read_repairs_total", "Owners that were updated after a read.", s.ReadRepairs)
	m.counter("quorum_copied_records_total", "Records copied from other members.", s.Copied)
	m.gauge("quorum_epoch", "Number of the latest epoch that the node knows.", float64(status.Epoch.Number))
	m.flag("quorum_changing_members", "1 while keys move to the owners of a new epoch.", status.Changing)
	m.counter("quorum_repair_rounds_total", "Complete comparisons with one peer.", s.RepairRounds)
	m.counter("quorum_repair_bytes_total", "Bytes of the requests and replies of comparisons.", s.RepairBytes)
	m.gauge("quorum_keys", "Keys with a value on this node.", float64(s.Keys))
	m.gauge("quorum_tombstones", "Deleted keys that this node still remembers.", float64(s.Tombstones))
	m.counter("quorum_removed_expired_total", "Values removed after their deadline.", s.ExpiredRemoved)
	m.counter("quorum_removed_tombstones_total", "Tombstones removed after their lifetime.", s.TombstonesRemoved)
	m.gauge("quorum_damaged_records", "Records that this node cannot read.", float64(s.Damaged))
	m.counter("quorum_healed_records_total", "Damaged records that were replaced.", s.Healed)
	m.counter("quorum_discarded_values_total", "Values that an outdated storage still had after their key was deleted.", s.Discarded)
	m.gauge("quorum_hints", "Keys with a hint on this node.", float64(s.Hints))
	m.counter("quorum_delivered_hints_total", "Hints that have reached all owners.", s.HintsDelivered)
	m.counter("quorum_dropped_hints_total", "Hints that were too old or exceeded a limit.", s.HintsDropped)
	m.gauge("quorum_background_operations", "Operations that continue in the background.", float64(s.Background))
}

func writeGossip(m sink, s gossip.Status) {
	m.gauge("gossip_members", "Members of the cluster, this node included.", float64(s.Members))
	m.gauge("gossip_suspected_members", "Members that do not answer, and can still refute that they have failed.", float64(len(s.Suspected)))
	m.gauge("gossip_failed_members", "Members that have failed.", float64(len(s.Failed)))
	m.flag("gossip_isolated", "1 if this node has heard nothing of any member for long.", s.Isolated)
	m.counter("gossip_refutations_total", "How often other members suspected this node although it was running. An overloaded node has many.", uint64(s.Refutations))
}
