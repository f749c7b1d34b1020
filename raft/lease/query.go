package lease

import (
	"encoding/binary"
	"time"

	"github.com/parley-go/parley/raft/internal/codec"
	"github.com/parley-go/parley/transport"
)

// A queryKind says what a process asks the leader of the group for.
type queryKind byte

const (
	renewSession queryKind = iota + 1 // restart the timer of a session
	awaitGrants                       // wait until a session has leases with newer tokens
	awaitHolder                       // wait until the lease of a name has another token
	awaitHolders                      // the same for several names
	listLeases                        // return the leases whose names begin with a prefix
	revokeLease                       // take a lease from its holder
	findSlot                          // return the latest finished slot of a job
)

func (k queryKind) format() byte {
	if k >= awaitHolders {
		return format2
	}
	return format1
}

// A query is answered by the leader, and is not written to the log.
type query struct {
	kind    queryKind
	session uint64
	name    string
	token   Token         // the newest that the process knows
	after   string        // for listLeases: the last name of the previous part
	known   []knownHolder // for awaitHolders
}

// A knownHolder is the token of a lease, as a process knows it.
type knownHolder struct {
	name  string
	token Token
}

func (q *query) append(b []byte) []byte {
	b = append(b, q.kind.format(), byte(q.kind))
	switch q.kind {
	case renewSession:
		b = binary.AppendUvarint(b, q.session)
	case awaitGrants:
		b = binary.AppendUvarint(b, q.session)
		b = binary.AppendUvarint(b, uint64(q.token))
	case awaitHolders:
		b = binary.AppendUvarint(b, uint64(len(q.known)))
		for _, k := range q.known {
			b = binary.AppendUvarint(appendString(b, k.name), uint64(k.token))
		}
	case listLeases:
		b = appendString(appendString(b, q.name), q.after)
	case findSlot:
		b = appendString(b, q.name)
	case awaitHolder, revokeLease:
		b = appendString(b, q.name)
		b = binary.AppendUvarint(b, uint64(q.token))
	}
	return b
}

func (q *query) decode(b []byte) error {
	r := codec.Reader{Rest: b}
	format, err := readFormat(&r, "query")
	if err != nil {
		return err
	}
	*q = query{kind: queryKind(r.Byte())}
	if format != q.kind.format() {
		r.Fail()
	}
	switch q.kind {
	case renewSession:
		q.session = r.Uvarint()
	case awaitGrants:
		q.session, q.token = r.Uvarint(), Token(r.Uvarint())
	case awaitHolders:
		for n := readCount(&r, maxNames); n > 0; n-- {
			q.known = append(q.known, knownHolder{string(r.Bytes(MaxName)), Token(r.Uvarint())})
		}
	case listLeases:
		q.name, q.after = string(r.Bytes(MaxName)), string(r.Bytes(MaxName))
	case findSlot:
		q.name = string(r.Bytes(MaxName))
	case awaitHolder, revokeLease:
		q.name, q.token = string(r.Bytes(MaxName)), Token(r.Uvarint())
	default:
		r.Fail()
	}
	return checkFullyRead(&r, "query")
}

// A reply is the answer to a query of format 1.
//
// The reply to renewSession has the revoked leases in grants, and the leader's newest format in
// newest. Nodes that know only format 1 neither set nor read these two there.
type reply struct {
	ttl    time.Duration  // of the group; 0 if the session has expired
	grants []requestGrant // for awaitGrants
	newest Token          // for awaitGrants: all grants up to this token are known now
	holder Leader         // for awaitHolder
}

// A requestGrant says which token a request has got.
type requestGrant struct {
	request uint64
	token   Token
}

func (a *reply) append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, format1), uint64(a.ttl))
	b = binary.AppendUvarint(b, uint64(a.newest))
	b = binary.AppendUvarint(b, uint64(len(a.grants)))
	for _, g := range a.grants {
		b = binary.AppendUvarint(b, g.request)
		b = binary.AppendUvarint(b, uint64(g.token))
	}
	b = appendString(b, a.holder.Node)
	return binary.AppendUvarint(b, uint64(a.holder.Token))
}

func (a *reply) decode(b []byte) error {
	r := codec.Reader{Rest: b}
	if err := r.Version("the reply", format1); err != nil {
		return err
	}
	a.ttl = time.Duration(r.Uvarint())
	a.newest, a.grants = Token(r.Uvarint()), nil
	for n := readCount(&r, MaxLeases); n > 0; n-- {
		a.grants = append(a.grants, requestGrant{r.Uvarint(), Token(r.Uvarint())})
	}
	a.holder = Leader{Node: string(r.Bytes(transport.MaxName)), Token: Token(r.Uvarint())}
	return checkFullyRead(&r, "reply")
}
