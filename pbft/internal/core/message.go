package core

import (
	"crypto/sha256"

	"github.com/parley-go/parley/internal/codec"
)

// The limits of a group and of the data of a batch.
const (
	MinMembers = 4
	MaxMembers = 31
	MaxBatch   = 2 << 20
)

// Faulty returns how many of n members may be faulty.
func Faulty(n int) int { return (n - 1) / 3 }

// Quorum returns the smallest size at which any two sets of members share an honest one.
func Quorum(n int) int { return (n+Faulty(n))/2 + 1 }

// A Digest is a SHA-256 hash.
type Digest [sha256.Size]byte

// A Signature is an ed25519 signature.
type Signature [64]byte

// A Kind says what a Statement means. The numbers are stored and sent.
type Kind uint8

// The kinds of statements.
const (
	Propose    Kind = 1  // the primary's Prepare, with the batch and its justification
	Prepare    Kind = 2  // the sender accepts this batch, and no other one in this view
	Commit     Kind = 3  // the sender has a certificate of Prepare votes
	ViewChange Kind = 4  // the sender has left all views below View
	Decision   Kind = 5  // a batch with its certificate of Commit votes; not signed
	Probe      Kind = 6  // asks for a Report; Digest is a random number; not signed
	Report     Kind = 7  // Number is the sender's last decision; Digest is that of the Probe
	FirstVote  Kind = 8  // only saved: the node may vote from batch Number on
	Request    Kind = 9  // of the driver: a client's commands
	Results    Kind = 10 // of the driver: the Merkle root of the results of a batch
	Checkpoint Kind = 11 // of the driver: the hash of a snapshot
)

// A Statement is what a signature covers, together with the identity of the group.
type Statement struct {
	Kind   Kind
	Number uint64 // of the batch, from 1
	View   uint64 // from 0 for each batch
	// Prepared is set in a ViewChange. It is 1 plus the view of the sender's prepared
	// certificate, or 0 if the sender has none.
	Prepared uint64
	Digest   Digest
}

// A Batch is what the group agrees on in one step.
type Batch struct {
	Author int // the primary that has proposed it first
	Data   []byte
}

// Digest returns the hash of the author and the data.
func (b *Batch) Digest() (d Digest) {
	h := sha256.New()
	h.Write([]byte{byte(b.Author)})
	h.Write(b.Data)
	h.Sum(d[:0])
	return d
}

// A Vote is the signature of a member.
type Vote struct {
	From      int
	Signature Signature
}

// A Certificate has the votes of a quorum for one batch in one view.
type Certificate struct {
	View   uint64
	Digest Digest
	Votes  []Vote
}

// A Signed is a statement with the signature of a member.
type Signed struct {
	Statement
	Vote
}

// A Message is sent to a member or saved as a record. It never changes.
type Message struct {
	Signed
	Batch *Batch
	// Certificate has Commit votes in a Decision or Report, and otherwise Prepare votes.
	Certificate Certificate
	Changes     []Signed // the view changes that justify a proposal
}

// Array encodes or decodes exactly len(v) bytes.
func Array(c *codec.Codec, v []byte) {
	if !c.Decoding {
		c.Data = append(c.Data, v...)
		return
	}
	c.Require(len(c.Data) >= len(v))
	c.Data = c.Data[copy(v, c.Data):]
}

// Code encodes or decodes the statement.
func (s *Statement) Code(c *codec.Codec) {
	codec.Bounded(c, &s.Kind, Checkpoint)
	codec.Int(c, &s.Number)
	codec.Int(c, &s.View)
	codec.Int(c, &s.Prepared)
	Array(c, s.Digest[:])
}

// Code encodes or decodes the vote.
func (v *Vote) Code(c *codec.Codec) {
	codec.Bounded(c, &v.From, MaxMembers-1)
	Array(c, v.Signature[:])
}

// CodeVotes encodes or decodes a list of votes.
func CodeVotes(c *codec.Codec, votes *[]Vote) {
	for i := range codec.Len(c, votes, MaxMembers) {
		(*votes)[i].Code(c)
	}
}

// Code encodes or decodes the certificate.
func (t *Certificate) Code(c *codec.Codec) {
	if CodeVotes(c, &t.Votes); len(t.Votes) > 0 {
		codec.Int(c, &t.View)
		Array(c, t.Digest[:])
	}
}

// Code encodes or decodes the statement and its signature.
func (s *Signed) Code(c *codec.Codec) {
	s.Statement.Code(c)
	s.Vote.Code(c)
}

// Code encodes or decodes the message. A decoded batch refers to the input.
func (m *Message) Code(c *codec.Codec) {
	m.Signed.Code(c)
	m.Certificate.Code(c)
	for i := range codec.Len(c, &m.Changes, MaxMembers) {
		m.Changes[i].Code(c)
	}
	hasBatch := m.Batch != nil
	if codec.StrictBool(c, &hasBatch); !hasBatch {
		return
	}
	if c.Decoding {
		m.Batch = new(Batch)
	}
	codec.Bounded(c, &m.Batch.Author, MaxMembers-1)
	codec.Bytes(c, &m.Batch.Data)
	c.Require(len(m.Batch.Data) <= MaxBatch)
}
