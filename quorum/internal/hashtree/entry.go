package hashtree

import (
	"github.com/cespare/xxhash/v2"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/ring"
)

// An Entry describes one record. The zero Entry stands for no record.
type Entry struct {
	Key     string
	Hash    uint64 // of the key: its position on the ring
	Digest  uint64 // of the key and the whole record
	Time    int64
	Expires int64 // 0: never
	Deleted bool
}

// End returns the Time after which nodes need not keep a tombstone or a value that expires.
// For other records, ok is false.
func (e Entry) End() (t int64, ok bool) { return max(e.Time, e.Expires), e.Deleted || e.Expires != 0 }

func (e *Entry) isIn(spans []ring.Span) bool {
	return len(overlapping(spans, ring.Span{Start: e.Hash, End: e.Hash})) > 0
}

// A Record has the fields of a quorum.Record and of its version.
type Record struct {
	Time           int64
	Logical, Nonce uint32
	Node           string
	Deleted        bool
	Value          []byte
	Expires        int64
}

// NewEntry returns the entry of a record. Nodes of all releases compare their digests, and
// Storages keep them, so the digest of a record must never change.
func NewEntry(key string, r Record) Entry {
	var buffer [128]byte
	c, value := codec.Codec{Data: buffer[:0]}, xxhash.Sum64(r.Value)
	codec.Bytes(&c, &key)
	codec.Int(&c, &r.Time)
	codec.Int(&c, &r.Logical)
	codec.Int(&c, &r.Nonce)
	codec.Bytes(&c, &r.Node)
	codec.StrictBool(&c, &r.Deleted)
	codec.Fixed(&c, &value)
	if r.Expires != 0 {
		codec.Int(&c, &r.Expires)
	}
	return Entry{key, ring.Hash(key), xxhash.Sum64(c.Data), r.Time, r.Expires, r.Deleted}
}
