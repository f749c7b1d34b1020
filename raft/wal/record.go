package wal

import (
	"encoding/binary"
	"fmt"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/decode"
)

// A record contains one batch. Package segment defines the format of a record, except for
// the payload. The payload is the hard state (term, commit, disk of the vote, length of the vote, vote),
// ResetTo, and the number of entries. If there are entries, their first index follows, and
// for each entry a byte with its kind, its term, the length of its data, and the data. All
// numbers are uvarints.

// maxStateRecord is the largest size of a record without entries.
const maxStateRecord = segment.RecordHeaderSize + 6*binary.MaxVarintLen64 + MaxName + segment.RecordAlign

// minEntrySize is the smallest size of an entry in a payload.
const minEntrySize = 3

// appendHardState appends the encoded hard state to b.
func appendHardState(b []byte, h raft.HardState) []byte {
	b = binary.AppendUvarint(b, h.Term)
	b = binary.AppendUvarint(b, h.Commit)
	b = binary.AppendUvarint(b, h.VoteDisk)
	b = binary.AppendUvarint(b, uint64(len(h.Vote)))
	return append(b, h.Vote...)
}

// appendBatch appends the payload for a batch to b. The index of the first entry may be
// at most next.
func appendBatch(b []byte, batch *raft.Batch, next uint64) ([]byte, error) {
	if n := len(batch.Hard.Vote); n > MaxName {
		return b, fmt.Errorf("%w: a vote of %d bytes, the limit is %d", ErrInvalid, n, MaxName)
	}
	b = appendHardState(b, batch.Hard)
	b = binary.AppendUvarint(b, batch.ResetTo)
	b = binary.AppendUvarint(b, uint64(len(batch.Entries)))
	if len(batch.Entries) == 0 {
		return b, nil
	}
	first := batch.Entries[0].Index
	if first == 0 || first > next {
		return b, fmt.Errorf("%w: the batch begins with entry %d, the next one is %d", ErrInvalid, first, next)
	}
	b = binary.AppendUvarint(b, first)
	begin := len(b)
	for i := range batch.Entries {
		e := &batch.Entries[i]
		if e.Index != first+uint64(i) {
			return b, fmt.Errorf("%w: the batch has entry %d instead of entry %d", ErrInvalid, e.Index, first+uint64(i))
		}
		b = append(b, byte(e.Kind))
		b = binary.AppendUvarint(b, e.Term)
		b = binary.AppendUvarint(b, uint64(len(e.Data)))
		b = append(b, e.Data...)
		if len(b)-begin > MaxBatch {
			return b, fmt.Errorf("%w: the batch has over %d bytes", ErrInvalid, MaxBatch)
		}
	}
	return b, nil
}

// readHardState decodes a hard state in the given version of the format.
func readHardState(r *decode.Reader, version byte) raft.HardState {
	h := raft.HardState{Term: r.Uvarint(), Commit: r.Uvarint()}
	if version != version1 {
		h.VoteDisk = r.Uvarint()
	}
	h.Vote = string(r.Bytes(MaxName))
	return h
}

// decodeBatch decodes the payload for a batch. The data of the entries refers to it.
func decodeBatch(payload []byte, version byte) (b raft.Batch, ok bool) {
	r := decode.Reader{Rest: payload}
	b.Hard = readHardState(&r, version)
	b.ResetTo = r.Uvarint()
	count := r.Uvarint()
	if count > uint64(len(r.Rest))/minEntrySize {
		return b, false
	}
	if count > 0 {
		first := r.Uvarint()
		if first == 0 || first+count < first {
			return b, false
		}
		b.Entries = make([]raft.Entry, count)
		for i := range b.Entries {
			b.Entries[i] = raft.Entry{
				Index: first + uint64(i),
				Kind:  raft.EntryKind(r.Byte()),
				Term:  r.Uvarint(),
				Data:  r.Take(r.Uvarint()),
			}
		}
	}
	return b, r.Err == nil && len(r.Rest) == 0
}
