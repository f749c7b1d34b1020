package wal

import (
	"bytes"
	"encoding/binary"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/decode"
)

// segmentKind is the beginning of each file of the log; see segment.Header. The header
// repeats the state from earlier segments, so that these can be removed. It has
// recordVersion (1 byte), the highest possible index of the next entry (8 bytes,
// little-endian), and the hard state as in a record.
const segmentKind = "parleyWL"

// recordVersion is the version of the format of records. A later format must also change
// the version in segment.Header, because this byte can have any value in version1.
const recordVersion = 2

// segmentInfo describes a segment.
type segmentInfo struct {
	number uint64
	size   int64  // of the file
	last   uint64 // highest index of an entry; 0 if there is none
}

// addBatch updates the segment for a batch that was written to it. It returns the new
// value of Log.nextIndex.
func (s *segmentInfo) addBatch(b *raft.Batch, next uint64) uint64 {
	if b.ResetTo != 0 {
		next = b.ResetTo
	}
	if n := len(b.Entries); n > 0 {
		next = b.Entries[n-1].Index + 1
		s.last = max(s.last, next-1)
	}
	return next
}

// encodeHeaderState encodes the state for the header of a segment. It always fits, because of
// MaxName.
func encodeHeaderState(nextIndex uint64, hard raft.HardState) []byte {
	return appendHardState(binary.LittleEndian.AppendUint64([]byte{recordVersion}, nextIndex), hard)
}

// decodeHeaderState decodes the state in the header of a segment of the given version.
func decodeHeaderState(h segment.Header, version byte) (nextIndex uint64, hard raft.HardState, ok bool) {
	r := decode.Reader{Rest: h.Info}
	if version != version1 && r.Byte() != version {
		return 0, hard, false
	}
	nextIndex, hard = r.Uint64(), readHardState(&r, version)
	return nextIndex, hard, r.Err == nil && nextIndex != 0 && len(bytes.TrimLeft(r.Rest, "\x00")) == 0
}

// The names of other files in the directory. Snapshots have their index and term as name.
// Files with unknown names are ignored.
const (
	snapshotExt = ".snap"
	tempExt     = ".tmp"
	lockName    = "LOCK"
)
