package peer

import (
	"cmp"
	"encoding/binary"
	"fmt"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/codec"
)

// An op says what a request asks for. Each comment below has the form "request; response".
type op byte

const (
	OpPropose     op = 1 // kind, term, incarnation, seq and data of an entry; the result
	OpRead        op = 2 // nothing; a ReadIndex
	OpTransfer    op = 3 // the name of the next leader; nothing
	OpReconfigure op = 4 // the version that the caller has read, and a membership; nothing
	OpSnapshot    op = 5 // index and term of a snapshot, and an offset; see snapshot.Server.Piece
	OpLeader      op = 6 // the lowest term; a Leader
	OpQuery       op = 7 // a query for the state machine; the answer
	OpReport      op = 8 // nothing; a Report
)

// A Request is sent from one node of a group to another with Transport.Call.
type Request struct {
	Op    op
	Group []byte
	Data  []byte // not for OpSnapshot
	Term  uint64 // OpPropose: the term of the leader; OpSnapshot: of the snapshot

	// Only for OpPropose.
	Kind        core.EntryKind
	Incarnation uint64 // of the sender; see Requester
	Seq         uint64 // the number of the request

	// Only for OpSnapshot.
	Index  uint64
	Offset uint64
}

// Append appends the encoded request to b.
func (q *Request) Append(b []byte) []byte {
	b = append(b, Version, byte(q.Op))
	b = binary.AppendUvarint(b, uint64(len(q.Group)))
	b = append(b, q.Group...)
	switch q.Op {
	case OpPropose:
		b = append(b, byte(q.Kind))
		b = binary.AppendUvarint(b, q.Term)
		b = binary.LittleEndian.AppendUint64(b, q.Incarnation)
		b = binary.AppendUvarint(b, q.Seq)
	case OpSnapshot:
		b = binary.AppendUvarint(b, q.Index)
		b = binary.AppendUvarint(b, q.Term)
		b = binary.AppendUvarint(b, q.Offset)
	}
	return append(b, q.Data...)
}

// Decode decodes a request. Its byte slices refer to body.
func (q *Request) Decode(body []byte) error {
	r := codec.Reader{Rest: body}
	if err := r.Version("the request", Version); err != nil {
		return err
	}
	q.Op = op(r.Byte())
	q.Group = r.Bytes(MaxGroup)
	switch q.Op {
	case OpPropose:
		if q.Kind = core.EntryKind(r.Byte()); q.Kind != core.EntryCommand && q.Kind != core.EntrySession {
			return fmt.Errorf("%w: an entry of kind %d", codec.ErrVersion, q.Kind)
		}
		q.Term, q.Incarnation, q.Seq = r.Uvarint(), r.Uint64(), r.Uvarint()
	case OpSnapshot:
		q.Index, q.Term, q.Offset = r.Uvarint(), r.Uvarint(), r.Uvarint()
	case OpRead, OpTransfer, OpReconfigure, OpLeader, OpQuery, OpReport:
	default:
		return cmp.Or(r.Err, fmt.Errorf("%w: a request of kind %d", codec.ErrVersion, q.Op))
	}
	if (q.Op == OpRead || q.Op == OpSnapshot) && len(r.Rest) > 0 {
		r.Fail()
	}
	q.Data = r.Rest
	return r.Err
}
