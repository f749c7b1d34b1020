package main

import (
	"encoding/binary"

	"github.com/parley-go/parley/raft/core"
)

// The decoders of raft and gossip are internal to those packages. This file reads the few fields that
// the pictures need. If a format changes, the pictures change or the reader panics, and the test fails.

// A reader takes fields from the beginning of a body.
type reader []byte

func (r *reader) take(n uint64) []byte {
	field := (*r)[:n]
	*r = (*r)[n:]
	return field
}

func (r *reader) number() uint64 {
	value, n := binary.Uvarint(*r)
	r.take(uint64(n))
	return value
}

func (r *reader) bytes() []byte { return r.take(r.number()) }

// firstRaftMessage decodes the beginning of a body in the format of raft/internal/peer.
func firstRaftMessage(body []byte) core.Message {
	r := reader(body)
	r.take(1) // the version
	r.bytes() // the group
	head := r.take(2)
	kind, flags := head[0], head[1]
	m := core.Message{Kind: core.MessageKind(kind & 15), Reject: flags&1 != 0, Term: r.number()}
	if flags&4 != 0 {
		m.Index = r.number()
	}
	return m
}

// The kinds of messages and the states of members in gossip/wire.go.
const (
	gossipPing         = 1
	gossipAck          = 2
	gossipPingReq      = 3
	gossipPingReqReply = 4

	gossipAlive   = 0
	gossipSuspect = 1
)

// A gossipMessage is a message of package gossip.
type gossipMessage struct {
	kind    byte
	about   string          // in a gossipPingReq and its reply
	reached bool            // in that reply
	states  map[string]byte // in a ping and an ack, by member
}

func decodeGossip(body []byte) gossipMessage {
	r := reader(body)
	m := gossipMessage{kind: r.take(2)[1], states: map[string]byte{}}
	r.take(4 + 8) // the hashes of the cluster and the view
	r.number()    // the size of the quorum
	r.number()    // the sequence number
	switch m.kind {
	case gossipPingReq:
		m.about = string(r.bytes())
	case gossipPingReqReply:
		m.about = string(r.bytes())
		m.reached = r.take(1)[0] == 1
	case gossipPing, gossipAck:
		for len(r) > 0 {
			name := string(r.bytes())
			r.take(8) // the incarnation
			m.states[name] = r.take(1)[0]
			if m.states[name] == gossipAlive {
				r.number() // the start time
				r.bytes()  // the address
				r.number() // the number of values, which is 0 in these runs
			}
		}
	}
	return m
}
