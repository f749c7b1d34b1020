package raft

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/raft/internal/codec"
)

// The format of messages and requests between nodes. Everything begins with wireVersion.
// Numbers are uvarints unless said otherwise, and strings follow their length.
//
// A body of one-way messages is a sequence of: name of the group, kind, flags, term, then
// index, log term, hint, commit and round, then the ids of the group and the disks in 8
// bytes each. The flags, and the upper half of the kind, say which of these eight are
// present. Fields that are 0 are left out. An append message continues with the number of
// its entries and the length of the rest. Each entry begins with a number that contains the
// length of its data, its kind and a flag. The flag says that a term follows, and is set if
// the term differs from the previous one. Then come the term and the data.
const (
	wireVersion = 2

	// maxEntries is the number of entries in an append message. It limits the memory for
	// decoded entries to a small multiple of the size of the message.
	maxEntries = 1 << 16
)

const (
	flagReject = 1 << iota
	flagForce
	flagIndex
	flagLogTerm
	flagHint
	flagCommit
	flagRound
)

// kindBits is the number of bits for the kind of a message.
const kindBits = 4

// unusedBit is 0 in the kind and in the flags of a message.
const unusedBit = 1 << 7

var errMalformed = codec.ErrMalformed

// appendMessage appends a message to a body.
func appendMessage(b []byte, group string, m *core.Message) []byte {
	b = appendMessageHeader(b, group, m)
	if m.Kind != core.MsgAppend {
		return b
	}
	b = binary.AppendUvarint(b, uint64(len(m.Entries)))
	return appendEntries(b, m.Entries, m.Term)
}

// appendMessageHeader appends everything before the entries.
func appendMessageHeader(b []byte, group string, m *core.Message) []byte {
	b = appendString(b, group)
	var flags byte
	if m.Reject {
		flags |= flagReject
	}
	if m.Force {
		flags |= flagForce
	}
	at := len(b)
	b = append(b, byte(m.Kind), 0)
	b = binary.AppendUvarint(b, m.Term)
	for i, v := range [...]uint64{m.Index, m.LogTerm, m.Hint, m.Commit, m.Round} {
		if v != 0 {
			flags |= flagIndex << i
			b = binary.AppendUvarint(b, v)
		}
	}
	for i, id := range [...]uint64{m.Group, m.Disk, m.ToDisk} {
		if id != 0 {
			b[at] |= 1 << (kindBits + i)
			b = binary.LittleEndian.AppendUint64(b, id)
		}
	}
	b[at+1] = flags
	return b
}

func appendEntries(b []byte, entries []Entry, term uint64) []byte {
	if len(entries) == 0 {
		return b
	}
	size := 0
	for i, last := 0, term; i < len(entries); i++ {
		e := &entries[i]
		size += entryHeaderLen(e, last) + len(e.Data)
		last = e.Term
	}
	b = binary.AppendUvarint(b, uint64(size))
	for i := range entries {
		e := &entries[i]
		head := entryHeader(e.Kind, len(e.Data))
		if e.Term == term {
			b = binary.AppendUvarint(b, head)
		} else {
			term = e.Term
			b = binary.AppendUvarint(b, head|1)
			b = binary.AppendUvarint(b, term)
		}
		b = append(b, e.Data...)
	}
	return b
}

// entryHeader returns the first number of an entry whose term is that of the entry
// before.
func entryHeader(kind EntryKind, size int) uint64 { return uint64(size)<<4 | uint64(kind)<<1 }

// entryHeaderLen returns the number of bytes before the data of an entry.
func entryHeaderLen(e *Entry, term uint64) int {
	n := uvarintLen(uint64(len(e.Data)) << 4)
	if e.Term != term {
		n += uvarintLen(e.Term)
	}
	return n
}

func uvarintLen(v uint64) int {
	n := 1
	for ; v >= 0x80; v >>= 7 {
		n++
	}
	return n
}

// decodeMessage decodes the part of a message after the group. It uses the memory of m.Entries
// again, and copies the data of the entries into s.
func decodeMessage(r *codec.Reader, m *core.Message, s *slab) {
	kind, flags := r.Byte(), r.Byte()
	*m = core.Message{Kind: core.MessageKind(kind & (1<<kindBits - 1)), Entries: m.Entries[:0]}
	m.Reject, m.Force = flags&flagReject != 0, flags&flagForce != 0
	m.Term = r.Uvarint()
	for i, v := range [...]*uint64{&m.Index, &m.LogTerm, &m.Hint, &m.Commit, &m.Round} {
		if flags&(flagIndex<<i) != 0 {
			*v = r.Uvarint()
		}
	}
	for i, id := range [...]*uint64{&m.Group, &m.Disk, &m.ToDisk} {
		if kind&(1<<(kindBits+i)) != 0 {
			*id = r.Uint64()
		}
	}
	switch {
	case m.Kind < core.MsgAppend || m.Kind > core.MsgOtherGroup || (kind|flags)&unusedBit != 0:
		r.Fail()
	case m.Kind == core.MsgAppend:
		m.Entries = decodeEntries(r, m.Entries, m.Index, m.Term, s)
	}
}

func decodeEntries(r *codec.Reader, entries []Entry, index, term uint64, s *slab) []Entry {
	n := r.Uvarint()
	if r.Err != nil || n == 0 {
		return entries
	}
	size := r.Uvarint()
	if n > maxEntries || n > size || size > uint64(len(r.Rest)) || index+n < index {
		r.Fail()
		return entries
	}
	body := codec.Reader{Rest: s.copy(r.Rest[:size])}
	r.Rest = r.Rest[size:]
	for range n {
		head := body.Uvarint()
		if head&1 != 0 {
			term = body.Uvarint()
		}
		index++
		entries = append(entries, Entry{Index: index, Term: term, Kind: EntryKind(head >> 1 & 7), Data: body.Take(head >> 4)})
	}
	if body.Err != nil || len(body.Rest) > 0 {
		r.Fail()
	}
	return entries
}

// An op says what a request asks for. Each comment below has the form "request; response".
type op byte

const (
	opPropose     op = 1 // kind, term, incarnation, seq and data of an entry; the result
	opRead        op = 2 // nothing; read index, term and commit index
	opTransfer    op = 3 // the name of the next leader; nothing
	opReconfigure op = 4 // the version that the caller has read, and a membership; nothing
	opSnapshot    op = 5 // index and term of a snapshot, and an offset; see Node.handlePieceRequest
	opLeader      op = 6 // the lowest term; see Node.handleLeaderRequest
	opQuery       op = 7 // a query for the state machine; the answer
	opReport      op = 8 // nothing; see nodeReport
)

// A request is sent from one node of a group to another with Transport.Call.
type request struct {
	op    op
	group []byte
	data  []byte // not for opSnapshot
	term  uint64 // opPropose: the term of the leader; opSnapshot: of the snapshot

	// Only for opPropose.
	kind        EntryKind
	incarnation uint64 // of the sender; see requester
	seq         uint64 // the number of the request

	// Only for opSnapshot.
	index  uint64
	offset uint64
}

func (q *request) append(b []byte) []byte {
	b = append(b, wireVersion, byte(q.op))
	b = binary.AppendUvarint(b, uint64(len(q.group)))
	b = append(b, q.group...)
	switch q.op {
	case opPropose:
		b = append(b, byte(q.kind))
		b = binary.AppendUvarint(b, q.term)
		b = binary.LittleEndian.AppendUint64(b, q.incarnation)
		b = binary.AppendUvarint(b, q.seq)
	case opSnapshot:
		b = binary.AppendUvarint(b, q.index)
		b = binary.AppendUvarint(b, q.term)
		b = binary.AppendUvarint(b, q.offset)
	}
	return append(b, q.data...)
}

// decode decodes a request. Its byte slices refer to body.
func (q *request) decode(body []byte) error {
	r := codec.Reader{Rest: body}
	if err := r.Version("the request", wireVersion); err != nil {
		return err
	}
	q.op = op(r.Byte())
	q.group = r.Bytes(MaxGroup)
	switch q.op {
	case opPropose:
		if q.kind = EntryKind(r.Byte()); q.kind != EntryCommand && q.kind != EntrySession {
			return fmt.Errorf("%w: an entry of kind %d", ErrVersion, q.kind)
		}
		q.term, q.incarnation, q.seq = r.Uvarint(), r.Uint64(), r.Uvarint()
	case opSnapshot:
		q.index, q.term, q.offset = r.Uvarint(), r.Uvarint(), r.Uvarint()
	case opRead, opTransfer, opReconfigure, opLeader, opQuery, opReport:
	default:
		return cmp.Or(r.Err, fmt.Errorf("%w: a request of kind %d", ErrVersion, q.op))
	}
	if (q.op == opRead || q.op == opSnapshot) && len(r.Rest) > 0 {
		r.Fail()
	}
	q.data = r.Rest
	return r.Err
}

// wireErrors are the errors that a response can contain, so that errors.Is works on the
// receiving node. The response has their positions, so the order must not change.
// ErrClosed, ErrFailed and ErrRemoved are missing, because they say something about the
// node that has answered, not about the node of the caller. constant: a table
var wireErrors = [...]error{
	ErrDropped, ErrUncertain, ErrOverloaded, ErrTooLarge,
	ErrNotLeader, ErrBusy, ErrMembership, ErrSessionExpired, ErrResultDropped, core.ErrNotReady,
	errQuery, ErrMembershipChanged,
}

// refusedMask stands for ErrRefused in a response. It has the bits of ErrDropped, ErrTooLarge
// and errQuery, so that a caller of protocol level 0, which rejects unknown bits, reports the
// text and does not try again.
const refusedMask = 1 | 2<<0 | 2<<3 | 2<<10

// appendResponse appends the encoded result, or the encoded error, to b.
func appendResponse(b, result []byte, err error) []byte {
	b = append(b, wireVersion)
	if err == nil {
		return append(append(b, 0), result...)
	}
	var mask uint64 = 1
	for i, e := range wireErrors {
		if errors.Is(err, e) {
			mask |= 2 << i
		}
	}
	if errors.Is(err, ErrRefused) && !errors.Is(err, errQuery) {
		mask = refusedMask
	}
	b = binary.AppendUvarint(b, mask)
	return append(b, err.Error()...)
}

// readResponse decodes the response of a node. The result refers to body.
func readResponse(node string, body []byte) (result []byte, err error) {
	r := codec.Reader{Rest: body}
	if err := r.Version("the response", wireVersion); err != nil {
		return nil, fmt.Errorf("%w (from %s)", err, node)
	}
	mask := r.Uvarint()
	if r.Err != nil {
		return nil, fmt.Errorf("%w: response of %s", errMalformed, node)
	}
	if mask == 0 {
		return r.Rest, nil
	}
	e := &remoteError{node: node, text: string(r.Rest)}
	if mask == refusedMask {
		e.wrapped = []error{ErrDropped, ErrRefused}
		return nil, e
	}
	for i := range wireErrors { // further bits are errors of later releases
		if mask&(2<<i) != 0 {
			e.wrapped = append(e.wrapped, wireErrors[i])
		}
	}
	return nil, e
}

// A remoteError is an error from another node.
type remoteError struct {
	node, text string
	wrapped    []error
}

func (e *remoteError) Error() string   { return e.text + " (on " + e.node + ")" }
func (e *remoteError) Unwrap() []error { return e.wrapped }

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}
