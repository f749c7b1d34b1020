package shared

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"
)

// wireFormat is the first byte of every message. Numbers are uvarints, except for the
// incarnation, which is random and takes eight bytes. A message has at most MaxKey + 80
// bytes.
const wireFormat = 1

// MaxKey is the maximum length of a key in bytes.
const MaxKey = 1024

// A request reports what a node has done with its lease of a key, and asks for tokens. The
// node sends it in a call or, if it only returns tokens, in a one-way message.
type request struct {
	incarnation uint64 // of the node: different after each start
	sequence    uint64 // ascending
	key         string
	held        int64 // tokens of the lease that the node goes on using
	returned    int64 // tokens of the lease that the node returns
	minimum     int64 // with fewer tokens, no caller can be served
	wanted      int64 // tokens that callers wait for
	prefetch    int64 // tokens to use later
}

type status byte

const (
	statusGranted  status = iota + 1 // the request was handled; there may be no tokens
	statusNotOwner                   // the node does not own the key
	statusNotReady                   // leases of the previous owner may not have expired
	statusFull                       // there is no room for another key
	statusStale                      // a later request has already been handled
	statusEnd
)

// A response is the owner's answer to a request.
type response struct {
	status     status
	kept       int64         // how many of the held tokens the node may go on using
	granted    int64         // how many tokens the node gets in addition
	remaining  int64         // tokens in the owner's bucket
	retryAfter time.Duration // when there will be enough tokens, or the owner will be ready
	leaseFor   time.Duration // how long the tokens may be used, counted from the request
}

var errMalformed = errors.New("shared: malformed message")

func (q *request) append(b []byte) []byte {
	b = append(b, wireFormat)
	b = binary.LittleEndian.AppendUint64(b, q.incarnation)
	b = binary.AppendUvarint(b, q.sequence)
	b = binary.AppendUvarint(b, uint64(len(q.key)))
	b = append(b, q.key...)
	for _, n := range [...]int64{q.held, q.returned, q.minimum, q.wanted, q.prefetch} {
		b = binary.AppendUvarint(b, uint64(n))
	}
	return b
}

func (q *request) decode(data []byte) error {
	r := reader{rest: data}
	r.checkFormat()
	q.incarnation = r.uint64()
	q.sequence = r.uvarint(math.MaxUint64)
	q.key = string(r.take(r.uvarint(MaxKey)))
	for _, n := range [...]*int64{&q.held, &q.returned, &q.minimum, &q.wanted, &q.prefetch} {
		*n = int64(r.uvarint(maxTokens))
	}
	return r.end()
}

// maxTokens is the largest number in a message. Sums of a few such numbers do not
// overflow.
const maxTokens = math.MaxInt64 / 8

func (p *response) append(b []byte) []byte {
	b = append(b, wireFormat, byte(p.status))
	for _, n := range [...]int64{p.kept, p.granted, p.remaining, int64(p.retryAfter), int64(p.leaseFor)} {
		b = binary.AppendUvarint(b, uint64(min(n, maxTokens)))
	}
	return b
}

func (p *response) decode(data []byte) error {
	r := reader{rest: data}
	r.checkFormat()
	if s := r.take(1); s != nil {
		p.status = status(s[0])
	}
	if p.status < statusGranted || p.status >= statusEnd {
		r.failed = true
	}
	for _, n := range [...]*int64{&p.kept, &p.granted, &p.remaining, (*int64)(&p.retryAfter), (*int64)(&p.leaseFor)} {
		*n = int64(r.uvarint(maxTokens))
	}
	return r.end()
}

// A reader decodes a message. After the first error it returns zeros.
type reader struct {
	rest   []byte
	failed bool
	format byte
}

func (r *reader) checkFormat() {
	if f := r.take(1); f != nil {
		r.format = f[0]
	}
	r.failed = r.format != wireFormat
}

// take returns the next n bytes.
func (r *reader) take(n uint64) []byte {
	if r.failed || n > uint64(len(r.rest)) {
		r.failed = true
		return nil
	}
	part := r.rest[:n]
	r.rest = r.rest[n:]
	return part
}

func (r *reader) uint64() uint64 {
	if b := r.take(8); b != nil {
		return binary.LittleEndian.Uint64(b)
	}
	return 0
}

// uvarint returns the next number. It must be at most limit.
func (r *reader) uvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(r.rest)
	if r.failed || n <= 0 || v > limit {
		r.failed = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

// end returns an error if the message was malformed or has more bytes.
func (r *reader) end() error {
	if r.format > wireFormat {
		return fmt.Errorf("shared: a message has format %d, but its receiver knows only format %d: upgrade that node", r.format, wireFormat)
	}
	if r.failed || len(r.rest) > 0 {
		return errMalformed
	}
	return nil
}
