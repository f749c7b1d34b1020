package raft

import (
	"errors"
	"log/slog"
	"slices"
	"sync"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/transport"
)

const (
	maxBody       = 2 * maxAppendBytes // of messages of one group
	maxOutboxBody = 32 << 10           // of heartbeats of many groups
)

// An encodeBuffer holds an encoded body.
type encodeBuffer struct{ body []byte }

var encodeBuffers = sync.Pool{New: func() any { return new(encodeBuffer) }}

// send sends the messages of the core, in order. The caller holds the lock of the node,
// which keeps them in order. The transport does not block.
//
// Consecutive messages to one node share a body, so that a follower can save their
// entries together. If the next node gets the same messages, send uses the body again.
func (h *Host) send(n *Node, out *outbox) {
	buffer := encodeBuffers.Get().(*encodeBuffer)
	defer encodeBuffers.Put(buffer)
	messages := n.core.Messages
	var encoded []core.Message // the contents of buffer
	for i := 0; i < len(messages); {
		m := &messages[i]
		if out != nil && (m.Kind == core.MsgHeartbeat || m.Kind == core.MsgHeartbeatReply) {
			h.addToOutbox(n, m, out)
			i++
			continue
		}
		next := messages[i : i+messagesInNextBody(messages[i:])]
		i += len(next)
		if !sameContent(encoded, next) {
			buffer.body = append(buffer.body[:0], wireVersion)
			for k := range next {
				buffer.body = appendMessage(buffer.body, n.config.Group, &next[k])
			}
		}
		encoded = next
		n.countSent(h.config.Transport.Send(m.To, h.config.Service, buffer.body), len(next), len(buffer.body))
	}
	clear(messages)
	n.core.Messages = messages[:0]
	if cap(buffer.body) > 2*maxBody {
		buffer.body = nil
	}
}

// messagesInNextBody returns how many of the messages go into the next body: those to the same
// node, up to maxBody bytes, but at least one. Entries for a follower that catches up begin a new
// body, because a slow link delivers no part of a large body early.
func messagesInNextBody(messages []core.Message) int {
	size := 0
	for i := range messages {
		size += core.SizeOf(messages[i].Entries)
		catchUp := len(messages[i].Entries) > 0 && messages[i].Index < messages[i].Commit
		if i > 0 && (messages[i].To != messages[0].To || size > maxBody || catchUp) {
			return i
		}
	}
	return len(messages)
}

// sameContent reports whether two lists of messages differ at most in their receivers.
func sameContent(a, b []core.Message) bool {
	return slices.EqualFunc(a, b, func(a, b core.Message) bool {
		if len(a.Entries) != len(b.Entries) || len(a.Entries) > 0 && &a.Entries[0] != &b.Entries[0] {
			return false
		}
		return a.Kind == b.Kind && a.Term == b.Term && a.Index == b.Index && a.LogTerm == b.LogTerm && a.Hint == b.Hint &&
			a.Commit == b.Commit && a.Round == b.Round && a.Reject == b.Reject && a.Force == b.Force &&
			a.Group == b.Group && a.Disk == b.Disk && a.ToDisk == b.ToDisk
	})
}

// An outbox collects the heartbeats of many groups, and the replies to them, in one body
// for each receiving node.
type outbox struct {
	bodies []outboxBody
}

type outboxBody struct {
	to   string
	body []byte
}

// addToOutbox adds a message to the body for its receiver. The caller holds the lock of
// the node.
func (h *Host) addToOutbox(n *Node, m *core.Message, out *outbox) {
	b := out.bodyFor(m.To)
	if len(b.body) == 0 {
		b.body = append(b.body, wireVersion)
	}
	before := len(b.body)
	b.body = appendMessage(b.body, n.config.Group, m)
	n.countSent(nil, 1, len(b.body)-before)
	if len(b.body) >= maxOutboxBody {
		h.sendOutboxBody(b)
	}
}

func (o *outbox) bodyFor(to string) *outboxBody {
	for i := range o.bodies {
		if o.bodies[i].to == to {
			return &o.bodies[i]
		}
	}
	if len(o.bodies) < cap(o.bodies) {
		o.bodies = o.bodies[:len(o.bodies)+1] // uses the buffer of an earlier body
	} else {
		o.bodies = append(o.bodies, outboxBody{})
	}
	b := &o.bodies[len(o.bodies)-1]
	b.to = to
	return b
}

// sendOutbox sends all bodies and empties the outbox.
func (h *Host) sendOutbox(out *outbox) {
	for i := range out.bodies {
		h.sendOutboxBody(&out.bodies[i])
	}
	out.bodies = out.bodies[:0]
}

func (h *Host) sendOutboxBody(b *outboxBody) {
	if len(b.body) > 0 {
		_ = h.config.Transport.Send(b.to, h.config.Service, b.body) // another heartbeat follows
	}
	b.body = b.body[:0]
}

// countSent updates the Stats after a call of Transport.Send. There is no need to react
// to an error, because the core sends lost messages again. The caller holds mu.
func (n *Node) countSent(err error, messages, bytes int) {
	n.stats.Sent += uint64(messages)
	n.stats.SentBytes += uint64(bytes)
	if err == nil {
		return
	}
	n.stats.SendFailures += uint64(messages)
	if errors.Is(err, transport.ErrTooLarge) {
		n.log(slog.LevelWarn, "a message is too large for the transport", slog.Any("error", err))
	}
}
