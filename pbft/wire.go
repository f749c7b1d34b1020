package pbft

import (
	"crypto/sha256"
	"fmt"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

// formatVersion is the first byte of all that this package stores or sends, except for a nodeState,
// a peerCall and its permit.
const formatVersion = 1

// MaxCommand is the largest size of a command or query in bytes.
const MaxCommand = 1 << 20

const (
	maxOperations = 1024                               // in a request
	maxRequest    = MaxCommand + 4*maxOperations + 128 // bytes of its body
	maxRequests   = 256                                // in a batch
	maxPath       = 32                                 // hashes from a leaf to the root
	maxFetched    = 256                                // decisions in a response
)

// A format lists the fields of a value, for both encoding and decoding.
type format func(*codec.Codec)

func encode(f format) []byte { return encodeVersion(formatVersion, f) }

func encodeVersion(version uint8, f format) []byte {
	c := codec.Codec{Data: make([]byte, 0, 128)}
	c.Format(1, version)
	f(&c)
	return c.Data
}

// decode decodes into a zero value, whose slices refer to data afterwards.
func decode(data []byte, f format) error { return decodeUpTo(formatVersion, data, f) }

func decodeUpTo(newest uint8, data []byte, f format) error {
	c := codec.Decoder(data)
	c.Format(1, newest)
	if c.IsNewer() {
		return fmt.Errorf("pbft: data has version %d, and this release reads up to %d: %w", c.Version, newest, raft.ErrVersion)
	}
	if f(c); !c.Done() {
		return errMalformed
	}
	return nil
}

func codeDigests(c *codec.Codec, v *[]core.Digest, limit int) {
	for i := range codec.Len(c, v, min(limit, len(c.Data)/sha256.Size)) {
		core.Array(c, (*v)[i][:])
	}
}

// An operation is a command or a query.
type operation struct {
	query bool
	data  []byte
}

// A request has the operations that a client has signed at once.
type request struct {
	key        publicKey
	session    uint64 // a random number
	seq        uint64 // rises within the session; a startup request has an announcement here
	after      uint64 // a batch that was decided before the request was signed
	operations []operation

	body      []byte      // the fields above, encoded
	id        core.Digest // of body
	signature core.Signature
}

func (r *request) codeHeader(c *codec.Codec) {
	core.Array(c, r.key[:])
	codec.Fixed(c, &r.session)
	codec.Int(c, &r.seq)
	codec.Int(c, &r.after)
}

// offer returns a copy with only the fields of codeOffer.
func (r *request) offer() request {
	return request{key: r.key, session: r.session, seq: r.seq, after: r.after, id: r.id}
}

func (r *request) codeOffer(c *codec.Codec) {
	r.codeHeader(c)
	core.Array(c, r.id[:])
}

func (r *request) codeBody(c *codec.Codec) {
	r.codeHeader(c)
	for i := range codec.Len(c, &r.operations, maxOperations) {
		codec.StrictBool(c, &r.operations[i].query)
		codec.Bytes(c, &r.operations[i].data)
		c.Require(len(r.operations[i].data) <= MaxCommand)
	}
}

func (r *request) code(c *codec.Codec) {
	core.Array(c, r.signature[:])
	if codec.Bytes(c, &r.body); c.Decoding {
		c.Require(len(r.body) <= maxRequest && decode(r.body, r.codeBody) == nil)
		r.id = sha256.Sum256(r.body)
	}
}

func (r *request) statement() core.Statement {
	return core.Statement{Kind: core.Request, Digest: r.id}
}

func (r *request) sign(s *signer) {
	r.key = s.public
	r.body = encode(r.codeBody)
	r.id = sha256.Sum256(r.body)
	r.signature = s.Sign(r.statement())
}

// size returns an upper bound of the bytes that the request takes in a batch.
func (r *request) size() int { return len(r.body) + len(r.signature) + 8 }

// A batch is the decoded data of a core.Batch.
type batch []request

func (b *batch) code(c *codec.Codec) {
	for i := range codec.Len(c, (*[]request)(b), maxRequests) {
		(*b)[i].code(c)
	}
}

func decodeBatch(data []byte) (b batch, err error) {
	if len(data) > 0 {
		err = decode(data, b.code)
	}
	return b, err
}

// An outcome says what the data of a result is.
type outcome uint8

const (
	succeeded outcome = 0 // the result or the answer
	dropped   outcome = 1 // nothing, because it was too large
	failed    outcome = 2 // the text of the error of a query
)

type result struct {
	outcome outcome
	data    []byte
}

// A reply is the answer to a request. Unless its session was evicted, it is the same on all honest members.
type reply struct {
	expired bool
	number  uint64 // of the batch; if evicted, the member's last one, for the next request.after
	first   uint64 // index of the first operation
	results []result
	path    []core.Digest // from the root of the request to the root of the batch
}

func (r *reply) code(c *codec.Codec) {
	codec.StrictBool(c, &r.expired)
	codec.Int(c, &r.number)
	codec.Int(c, &r.first)
	for i := range codec.Len(c, &r.results, maxOperations) {
		codec.Bounded(c, &r.results[i].outcome, failed)
		codec.Bytes(c, &r.results[i].data)
	}
	codeDigests(c, &r.path, maxPath)
}

type signedReply struct {
	reply
	signature core.Signature
}

func (r *signedReply) code(c *codec.Codec) {
	r.reply.code(c)
	core.Array(c, r.signature[:])
}

type fetchKind uint8

const (
	fetchDecisions fetchKind = 0 // from batch number on; the response is a history
	fetchVote      fetchKind = 1 // for checkpoint number; the response is a core.Signed
	fetchPiece     fetchKind = 2 // of checkpoint number; the response is the piece itself
)

// In a fetch of decisions, the field piece chooses the size of the response.
const (
	usualHistory  = 0 // about fetchBytes
	smallHistory  = 1 // errBulkResponse in place of a bulk body
	doubleHistory = 2 // about twice fetchBytes
)

// A fetch is a call from one member to another.
type fetch struct {
	kind   fetchKind
	number uint64
	piece  int
}

func (f *fetch) code(c *codec.Codec) {
	codec.Bounded(c, &f.kind, fetchPiece)
	codec.Int(c, &f.number)
	codec.Bounded(c, &f.piece, maxPieces-1)
}

// A history has the next decisions, or the checkpoint that has replaced them, or nothing.
type history struct {
	decisions  []core.Message
	checkpoint manifest
}

// dataSize returns the bytes of the batches and hashes.
func (h *history) dataSize() int {
	size := len(h.checkpoint.pieces) * sha256.Size
	for i := range h.decisions {
		size += len(h.decisions[i].Batch.Data)
	}
	return size
}

func (h *history) code(c *codec.Codec) {
	for i := range codec.Len(c, &h.decisions, maxFetched) {
		h.decisions[i].Code(c)
		c.Require(h.decisions[i].Kind == core.Decision && h.decisions[i].Batch != nil)
	}
	h.checkpoint.code(c)
}
