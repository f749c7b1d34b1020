package peer

import (
	"encoding/binary"
	"time"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/transport"
)

// A Forwarded is a Proposal as the leader receives it.
type Forwarded struct {
	Kind        core.EntryKind
	Data        []byte
	Term        uint64 // in which the receiver must be the leader
	Incarnation uint64 // of the sender
	Seq         uint64 // the number of the request
}

// A PieceRequest names a piece of a snapshot. Index 0 means the newest snapshot.
type PieceRequest struct {
	Index, Term, Offset uint64
}

// A ReadIndex is the answer of a leader to a read.
type ReadIndex struct {
	Index  uint64 // reads are linearizable once this entry is applied
	Term   uint64 // in which a majority has confirmed the leader
	Commit uint64 // the commit index of the leader; 0 if the term has ended
}

func (r *ReadIndex) fields(c *codec.Codec) {
	codec.Int(c, &r.Index)
	codec.Int(c, &r.Term)
	codec.Int(c, &r.Commit)
}

func (r ReadIndex) encode() []byte {
	var c codec.Codec
	r.fields(&c)
	return c.Data
}

func decodeReadIndex(response []byte) (r ReadIndex, ok bool) {
	c := codec.Decoder(response)
	r.fields(c)
	return r, c.Done()
}

// A Leader is what a node tells a client about the leader of its group.
type Leader struct {
	Term       uint64
	Node       string
	Election   time.Duration // the election timeout of the group
	Membership core.Membership
}

// fields lists the fields before the membership.
func (l *Leader) fields(c *codec.Codec) {
	codec.Int(c, &l.Term)
	codec.String(c, &l.Node, transport.MaxName)
	codec.Int(c, &l.Election)
}

func (l Leader) encode() []byte {
	var c codec.Codec
	l.fields(&c)
	b, _ := l.Membership.AppendBinary(c.Data) // the error is always nil
	return b
}

func decodeLeader(response []byte) (l Leader, err error) {
	c := codec.Decoder(response)
	l.fields(c)
	rest, err := takeRest(c)
	if err != nil {
		return Leader{}, err
	}
	err = l.Membership.UnmarshalBinary(rest)
	return l, err
}

// encodeReconfigure returns the version that the caller has read, and the membership.
func encodeReconfigure(m core.Membership) []byte {
	b, _ := m.AppendBinary(binary.AppendUvarint(nil, m.Version)) // the error is always nil
	return b
}

func decodeReconfigure(data []byte) (m core.Membership, err error) {
	version, size := binary.Uvarint(data)
	if size <= 0 {
		return m, ErrMalformed
	}
	err = m.UnmarshalBinary(data[size:])
	m.Version = version
	return m, err
}

// takeRest returns the input that is left, or ErrMalformed if the decoding has failed.
func takeRest(c *codec.Codec) ([]byte, error) {
	if c.Failed() {
		return nil, ErrMalformed
	}
	return c.Data, nil
}
