package gossip

import (
	"encoding/binary"
	"errors"
	"maps"
	"slices"

	"github.com/parley-go/parley/transport"
)

// wireFormat is the first byte of every message. Nodes ignore messages with another
// one.
const wireFormat = 1

const (
	// maxUpdateBytes is how many bytes of entries a ping or an ack carries, so that it
	// fits into one packet.
	maxUpdateBytes = 1340
	// maxPartBytes is how many bytes of entries one pull or delta carries. Longer lists
	// are split.
	maxPartBytes = 16 << 10
	// maxMessage is the longest message that a node decodes. No node sends a longer one.
	maxMessage = 32 << 10
	// maxIncarnation keeps incarnations from overflowing.
	maxIncarnation = 1 << 62
)

// errFormat says that a message has a format that this version does not know.
var errFormat = errors.New("gossip: message in an unknown format")

// errMalformed says that a message cannot be decoded.
var errMalformed = errors.New("gossip: malformed message")

// entryState is what an entry says about its member. At equal incarnations a later
// state replaces an earlier one.
type entryState byte

const (
	alive entryState = iota
	suspect
	left
)

// An entry is what members tell each other about one member.
type entry struct {
	name        string
	incarnation uint64 // only the member itself makes a new one
	state       entryState

	// What the member says about itself. Only entries with state alive carry it.
	started int64 // Unix time in milliseconds
	address string
	values  map[string]string // never changed
}

// newerThan reports whether e replaces the other entry of the same member.
func (e *entry) newerThan(other *entry) bool {
	return e.incarnation > other.incarnation || e.incarnation == other.incarnation && e.state > other.state
}

// messageKind is the purpose of a message.
type messageKind byte

const (
	ping         messageKind = iota + 1 // answer with an ack
	ack                                 // the answer to a ping
	pingReq                             // can you reach this member?
	pingReqReply                        // whether the member was reached
	pull                                // send me what I do not have
	delta                               // the answer to a pull
)

// A message is what nodes send each other. It does not contain the sender's name, which
// comes from the transport.
type message struct {
	kind       messageKind
	cluster    uint32 // a hash of Config.Cluster
	digest     uint64 // of the sender's view
	agreedSize uint64 // the sender's quorum size
	seq        uint64 // an ack has that of its ping, a pingReqReply that of its pingReq

	entries []entry // ping, ack, delta

	about   string // pingReq, pingReqReply: a member
	reached bool   // pingReqReply

	after, until string    // pull: known has all live members in (after, until]; an empty until means no upper bound
	known        []version // pull
	last         bool      // delta: the answer is complete
}

// A version names one entry with state alive.
type version struct {
	name        string
	incarnation uint64
}

func (m *message) append(b []byte) []byte {
	b = append(b, wireFormat, byte(m.kind))
	b = binary.LittleEndian.AppendUint32(b, m.cluster)
	b = binary.LittleEndian.AppendUint64(b, m.digest)
	b = binary.AppendUvarint(b, m.agreedSize)
	b = binary.AppendUvarint(b, m.seq)
	switch m.kind {
	case pingReq:
		b = appendString(b, m.about)
	case pingReqReply:
		b = appendBool(appendString(b, m.about), m.reached)
	case pull:
		b = appendString(appendString(b, m.after), m.until)
		for _, v := range m.known {
			b = appendString(b, v.name)
			b = binary.LittleEndian.AppendUint64(b, v.incarnation)
		}
	case delta:
		b = appendBool(b, m.last)
		fallthrough
	default:
		for i := range m.entries {
			b = m.entries[i].append(b)
		}
	}
	return b
}

func (e *entry) append(b []byte) []byte {
	b = appendString(b, e.name)
	b = binary.LittleEndian.AppendUint64(b, e.incarnation)
	b = append(b, byte(e.state))
	if e.state != alive {
		return b
	}
	b = binary.AppendUvarint(b, uint64(e.started))
	b = appendString(b, e.address)
	b = binary.AppendUvarint(b, uint64(len(e.values)))
	for _, key := range slices.Sorted(maps.Keys(e.values)) {
		b = appendString(appendString(b, key), e.values[key])
	}
	return b
}

// entrySize bounds the length of an encoded entry.
func entrySize(e *entry) int {
	size := len(e.name) + 2 + 8 + 1
	if e.state != alive {
		return size
	}
	size += binary.MaxVarintLen64 + len(e.address) + 2 + 2
	for key, value := range e.values { // any order: a sum
		size += len(key) + len(value) + 4
	}
	return size
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendBool(b []byte, v bool) []byte {
	if v {
		return append(b, 1)
	}
	return append(b, 0)
}

// checkMessage returns the numbers at the beginning of a message, or an error if any part
// of it is invalid. It does not allocate.
func checkMessage(data []byte) (message, error) {
	r := decoder{rest: data, checkOnly: true}
	return r.message()
}

// decode reads a message. The memory that it allocates is limited by the length of data,
// also if the message is malformed.
func decode(data []byte) (*message, error) {
	r := decoder{rest: data}
	m, err := r.message()
	return &m, err
}

func (r *decoder) message() (message, error) {
	if len(r.rest) > maxMessage {
		r.fail()
	}
	if format := r.byte(); r.err == nil && format != wireFormat {
		return message{}, errFormat
	}
	m := message{kind: messageKind(r.byte()), cluster: uint32(r.fixed(4)), digest: r.fixed(8), agreedSize: r.uvarint(), seq: r.uvarint()}
	switch m.kind {
	case pingReq:
		m.about = r.name()
	case pingReqReply:
		m.about, m.reached = r.name(), r.bool()
	case pull:
		m.after, m.until = r.string(0, transport.MaxName), r.string(0, transport.MaxName)
		for len(r.rest) > 0 {
			if v := (version{r.name(), r.incarnation()}); !r.checkOnly {
				m.known = append(m.known, v)
			}
		}
	case delta:
		m.last = r.bool()
		m.entries = r.entries()
	case ping, ack:
		m.entries = r.entries()
	default:
		r.fail()
	}
	if len(r.rest) > 0 || m.agreedSize > MaxMembers {
		r.fail()
	}
	return m, r.err
}

// A decoder takes values off the front of a message. After a failure it returns
// zeros and has nothing left.
type decoder struct {
	rest      []byte
	err       error
	checkOnly bool // strings, lists and maps are skipped
}

func (r *decoder) fail() { r.rest, r.err = nil, errMalformed }

func (r *decoder) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		r.fail()
		return nil
	}
	taken := r.rest[:n]
	r.rest = r.rest[n:]
	return taken
}

func (r *decoder) byte() byte { return byte(r.fixed(1)) }

// fixed reads an integer of n bytes.
func (r *decoder) fixed(n uint64) (v uint64) {
	for i, b := range r.take(n) {
		v |= uint64(b) << (8 * i)
	}
	return v
}

func (r *decoder) bool() bool {
	b := r.byte()
	if b > 1 {
		r.fail()
	}
	return b == 1
}

func (r *decoder) uvarint() uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 {
		r.fail()
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// bytes reads a length and then that many bytes.
func (r *decoder) bytes(shortest, longest uint64) []byte {
	n := r.uvarint()
	if n < shortest || n > longest {
		r.fail()
	}
	return r.take(n)
}

func (r *decoder) string(shortest, longest uint64) string {
	if b := r.bytes(shortest, longest); !r.checkOnly {
		return string(b)
	}
	return ""
}

func (r *decoder) name() string { return r.string(1, transport.MaxName) }

func (r *decoder) incarnation() uint64 {
	v := r.fixed(8)
	if v > maxIncarnation {
		r.fail()
	}
	return v
}

func (r *decoder) entries() (entries []entry) {
	for len(r.rest) > 0 {
		e := entry{name: r.name(), incarnation: r.incarnation(), state: entryState(r.byte())}
		switch {
		case e.state > left:
			r.fail()
		case e.state == alive:
			e.started = int64(r.uvarint() & (1<<62 - 1))
			e.address = r.string(0, MaxAddress)
			e.values = r.values()
		}
		if !r.checkOnly {
			entries = append(entries, e)
		}
	}
	return entries
}

func (r *decoder) values() map[string]string {
	var values map[string]string
	if !r.checkOnly {
		values = map[string]string{}
	}
	room := MaxValues
	for range r.uvarint() {
		key, value := r.bytes(1, MaxValues), r.bytes(0, MaxValues)
		if room -= len(key) + len(value); room < 0 {
			r.fail()
		}
		if r.err != nil {
			return nil
		}
		if !r.checkOnly {
			values[string(key)] = string(value)
		}
	}
	return values
}
