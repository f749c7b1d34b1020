package hashtree

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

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
	var deleted byte
	if r.Deleted {
		deleted = 1
	}
	b := make([]byte, 0, 128) // package codec would move it to the heap
	b = appendString(b, key)
	b = binary.AppendUvarint(b, uint64(r.Time))
	b = binary.AppendUvarint(b, uint64(r.Logical))
	b = binary.AppendUvarint(b, uint64(r.Nonce))
	b = appendString(b, r.Node)
	b = append(b, deleted)
	b = binary.LittleEndian.AppendUint64(b, xxhash.Sum64(r.Value))
	if r.Expires != 0 {
		b = binary.AppendUvarint(b, uint64(r.Expires))
	}
	return Entry{key, ring.Hash(key), xxhash.Sum64(b), r.Time, r.Expires, r.Deleted}
}

func appendString(b []byte, s string) []byte {
	b = binary.AppendUvarint(b, uint64(len(s)))
	return append(b, s...)
}
