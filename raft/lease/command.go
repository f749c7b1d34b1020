package lease

import (
	"encoding/binary"
	"fmt"

	"github.com/parley-go/parley/raft/internal/codec"
	"github.com/parley-go/parley/transport"
)

// The format is the first byte of commands, queries, replies and snapshots. Each of them is
// written in the oldest format that has it.
const (
	format1       = 1
	format2       = 2       // adds slots, and the queries that a report answers
	formatVersion = format2 // the newest
)

// MaxName is the longest name of a lease, in bytes.
const MaxName = 255

// maxOperations is the largest number of operations in a command. With the longest names,
// such a command has 270 KB.
const maxOperations = 1024

// A commandKind says what a command does.
type commandKind byte

const (
	openSession    commandKind = iota + 1 // opens a session for node
	changeRequests                        // applies the operations of a session
	beginEpoch                            // a new leader restarts the timers of all sessions
	expireSessions                        // removes sessions whose timers have ended in an epoch
	enableFormat                          // makes the group accept a format; all later formats keep this encoding
	finishSlot                            // records that a job has finished a slot
)

func (k commandKind) format() byte {
	if k >= enableFormat {
		return format2
	}
	return format1
}

// A command is an entry of the replicated log.
type command struct {
	kind       commandKind
	node       string
	session    uint64
	batch      uint64 // rises with every changeRequests of a session
	operations []operation
	epoch      uint64
	sessions   []uint64
	format     byte
	name       string
	slot       int64 // in Unix nanoseconds
}

// needs returns the format that a node must know to apply the command.
func (c *command) needs() byte { return max(c.kind.format(), c.format) }

// An operationKind says what an operation does.
type operationKind byte

const (
	acquire      operationKind = iota + 1 // adds a request to the queue of a name
	tryAcquire                            // the same, if the queue is empty
	release                               // removes a request
	closeSession                          // removes all requests that wait
)

// An operation changes one request of a session.
type operation struct {
	kind    operationKind
	request uint64
	name    string
}

func (c *command) append(b []byte) []byte {
	b = append(b, c.kind.format(), byte(c.kind))
	switch c.kind {
	case enableFormat:
		b = append(b, c.format)
	case finishSlot:
		b = binary.AppendUvarint(appendString(b, c.name), uint64(c.slot))
	case openSession:
		b = appendString(b, c.node)
	case changeRequests:
		b = binary.AppendUvarint(b, c.session)
		b = binary.AppendUvarint(b, c.batch)
		b = binary.AppendUvarint(b, uint64(len(c.operations)))
		for i := range c.operations {
			o := &c.operations[i]
			b = append(b, byte(o.kind))
			b = binary.AppendUvarint(b, o.request)
			b = appendString(b, o.name)
		}
	case expireSessions:
		b = binary.AppendUvarint(b, c.epoch)
		b = binary.AppendUvarint(b, uint64(len(c.sessions)))
		for _, id := range c.sessions {
			b = binary.AppendUvarint(b, id)
		}
	}
	return b
}

func (c *command) decode(b []byte) error {
	r := codec.Reader{Rest: b}
	format, err := readFormat(&r, "command")
	if err != nil {
		return err
	}
	*c = command{kind: commandKind(r.Byte())}
	if format != c.kind.format() {
		r.Fail()
	}
	switch c.kind {
	case enableFormat:
		c.format = r.Byte()
	case finishSlot:
		c.name, c.slot = string(r.Bytes(MaxName)), int64(r.Uvarint())
	case openSession:
		c.node = string(r.Bytes(transport.MaxName))
	case changeRequests:
		c.session, c.batch = r.Uvarint(), r.Uvarint()
		for n := readCount(&r, maxOperations); n > 0; n-- {
			o := operation{operationKind(r.Byte()), r.Uvarint(), string(r.Bytes(MaxName))}
			if o.kind < acquire || o.kind > closeSession {
				r.Fail()
			}
			c.operations = append(c.operations, o)
		}
	case beginEpoch:
	case expireSessions:
		c.epoch = r.Uvarint()
		for n := readCount(&r, MaxSessions); n > 0; n-- {
			c.sessions = append(c.sessions, r.Uvarint())
		}
	default:
		r.Fail()
	}
	return checkFullyRead(&r, "command")
}

// A result is what a command returns. If the command was refused, all fields are zero.
type result struct {
	index  uint64  // of the command
	grants []grant // one for each operation
}

// A grant says what has become of a request.
type grant struct {
	inQueue bool  // the request is in a queue
	token   Token // 0 if it waits
}

func (a *result) append(b []byte) []byte {
	b = binary.AppendUvarint(b, a.index)
	b = binary.AppendUvarint(b, uint64(len(a.grants)))
	for _, g := range a.grants {
		b = g.append(b)
	}
	return b
}

// decode returns an error if an accepted command does not have one grant for each operation.
func (a *result) decode(b []byte, operations int) error {
	r := codec.Reader{Rest: b}
	a.index, a.grants = r.Uvarint(), nil
	for n := readCount(&r, maxOperations); n > 0; n-- {
		a.grants = append(a.grants, readGrant(&r))
	}
	if a.index != 0 && len(a.grants) != operations {
		r.Fail()
	}
	return checkFullyRead(&r, "result")
}

func (g grant) append(b []byte) []byte {
	if !g.inQueue {
		return append(b, 0)
	}
	return binary.AppendUvarint(append(b, 1), uint64(g.token))
}

func readGrant(r *codec.Reader) grant {
	if r.Byte() == 0 {
		return grant{}
	}
	return grant{inQueue: true, token: Token(r.Uvarint())}
}

func appendString(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// readCount reads the number of elements that follow. Each has at least one byte.
func readCount(r *codec.Reader, limit int) int {
	n := r.Uvarint()
	if n > uint64(min(limit, len(r.Rest))) {
		r.Fail()
		return 0
	}
	return int(n)
}

// readFormat reads the first byte. If the format is unknown, the error matches raft.ErrVersion.
func readFormat(r *codec.Reader, what string) (byte, error) {
	format := r.Byte()
	if format < format1 {
		r.Fail()
	}
	return format, checkFormat(what, format)
}

func checkFormat(what string, format byte) error {
	if format <= formatVersion {
		return nil
	}
	return fmt.Errorf("lease: upgrade this node: %w", codec.CheckVersion("the "+what, uint32(format), formatVersion))
}

// checkFullyRead returns an error if the input was malformed or has more bytes.
func checkFullyRead(r *codec.Reader, what string) error {
	if r.Err != nil || len(r.Rest) > 0 {
		return fmt.Errorf("lease: malformed %s", what)
	}
	return nil
}
