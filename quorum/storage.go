package quorum

import (
	"bytes"
	"fmt"
	"iter"

	"github.com/parley-go/parley/internal/codec"
)

// Limits of keys and values, in bytes. They keep messages small, so that one does not
// delay others for long.
const (
	MaxKey   = 1 << 10  // longest key; the shortest has 1 byte
	MaxValue = 60 << 10 // longest value; it may be empty
)

// A Record is what a replica stores for a key. A Storage keeps all of its fields.
type Record struct {
	Version Version // zero if there is no record
	Deleted bool    // the record is a tombstone: the key was deleted
	Value   []byte  // at most 2 MiB; must not be modified
	Expires int64   // deadline of the value, like Version.Time; 0 for none and for a tombstone
}

func (r Record) equal(other Record) bool {
	return r.Version.Compare(other.Version) == 0 && r.Deleted == other.Deleted && r.Expires == other.Expires && bytes.Equal(r.Value, other.Value)
}

func (r Record) hasValue(now int64) bool {
	return !r.Version.IsZero() && !r.Deleted && !hasExpired(r.Expires, now)
}

// AppendBinary appends the encoding of r to b. It fails with [ErrInvalid] if a field is
// out of bounds, which is never the case for records that a node has created.
func (r Record) AppendBinary(b []byte) ([]byte, error) {
	if len(r.Value) > maxRecord {
		return b, fmt.Errorf("%w: Record.Value has %d bytes: must have at most %d", ErrInvalid, len(r.Value), maxRecord)
	}
	if r.Expires < 0 || r.Expires > maxTime || r.Deleted && r.Expires != 0 {
		return b, fmt.Errorf("%w: Record.Expires is %d: must be 0 to %d, and 0 for a tombstone", ErrInvalid, r.Expires, int64(maxTime))
	}
	if err := r.Version.check(); err != nil {
		return b, err
	}
	c := codec.Codec{Data: b}
	r.codeStored(&c)
	return c.Data, nil
}

// MarshalBinary returns the encoding of r, like AppendBinary.
func (r Record) MarshalBinary() ([]byte, error) { return r.AppendBinary(nil) }

// UnmarshalBinary decodes what AppendBinary has encoded. It does not keep data. If it
// fails with [ErrCorrupt] or [ErrNewerFormat], r is unchanged.
func (r *Record) UnmarshalBinary(data []byte) error {
	var decoded Record
	c := codec.Decoder(data)
	decoded.codeStored(c)
	err := decodingError(c)
	if err == nil {
		*r = decoded
	}
	return err
}

// An Entry is a key with its record.
type Entry struct {
	Key    string
	Record Record
}

// A Storage keeps the records of one node: [Memory] in memory, and the packages
// [github.com/parley-go/parley/quorum/bolt] and [github.com/parley-go/parley/quorum/pebble] on
// disk. Package [github.com/parley-go/parley/quorum/quorumtest] tests others.
//
// The methods are called concurrently, but two writes of one key never overlap. Nothing else
// may change the records while the node runs. The node reads all records once a day, to find damage.
//
// After a crash, a Storage must have every change for which Put, Delete or SaveState
// had returned nil. If it cannot guarantee that, it must come back empty, without the
// saved state. The node then copies its records from other replicas.
//
// A Storage reports a damaged record with an error that matches [ErrCorrupt], and never
// as missing. Put and Delete must still work for that key, so that the node can replace the
// record by that of the other owners.
//
// A Storage gets records with Expires only if it has this further method, and it returns true:
//
//	KeepsExpires() bool
//
// A Storage may also have this method, which [Store.DiskSpace] calls. Status.Err reports its error,
// unless that is errors.ErrUnsupported:
//
//	DiskSpace() (free, total uint64, err error)
type Storage interface {
	// Get returns the record of key, or a zero Record if there is none. The caller
	// does not modify the Value.
	Get(key string) (Record, error)

	// Put replaces the record of key. It may keep r.Value, which is never modified.
	// If Put fails, Get must return the previous record or an error.
	Put(key string, r Record) error

	// Delete removes the record of key, if there is one.
	Delete(key string) error

	// Scan yields every record once, in any order. A node scans when it starts, and calls
	// no other method during the scan.
	//
	// For a damaged record, Scan yields its Key with ErrCorrupt, and goes on. If it cannot
	// tell for sure which records are affected, it yields ErrCorrupt without a Key before
	// the good records. The node then recovers as with Config.Restored. After any other
	// error, Scan yields nothing more.
	Scan() iter.Seq2[Entry, error]

	// LoadState returns the state that was saved last, or nil if there is none.
	LoadState() ([]byte, error)

	// SaveState replaces the saved state atomically. The state is small, and the
	// node needs it after a restart. SaveState must not keep the slice.
	SaveState(state []byte) error
}
