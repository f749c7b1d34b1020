package wal

import (
	"bytes"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/decode"
)

// version1 is the format of release 1. Its hard state has no disk of the vote, its snapshots
// have no registry, and the header of its segments has no byte with the version.
//
// Files of version 1 are read as they are, and never converted. Open continues such a log in
// a new segment and seals the old ones. Compaction removes them like any others.
const version1 = 1

// firstSegmentVersion returns the version of the oldest segment of a log.
//
// Version 1 has the low byte of an index where later versions have their number, so that
// byte alone proves nothing. The header and all records have to fit the version.
func firstSegmentVersion(h segment.Header, records segment.Scanner) byte {
	if !fitsVersion(h, records, version1) {
		return h.Info[0]
	}
	// Both versions can fit a segment without records. Byte 8 is then the beginning of a term
	// in version 1, which is above 0, or the highest byte of an index, which is 0.
	if h.Info[8] == 0 && fitsVersion(h, records, recordVersion) {
		return recordVersion
	}
	return version1
}

func fitsVersion(h segment.Header, records segment.Scanner, version byte) bool {
	nextIndex, _, ok := decodeHeaderState(h, version)
	if !ok || h.Number == 1 && nextIndex != 1 {
		return false
	}
	for payload, more := records.Next(); more && ok; payload, more = records.Next() {
		_, ok = decodeBatch(payload, version)
	}
	return ok
}

// segmentVersion returns the version of segment i, after all earlier ones have been read.
func (r *recovery) segmentVersion(i int, h segment.Header, records segment.Scanner) byte {
	if i == 0 {
		return firstSegmentVersion(h, records)
	}
	if r.version == version1 && !bytes.HasPrefix(h.Info, encodeHeaderState(r.nextIndex, r.hard)) {
		if _, _, ok := decodeHeaderState(h, version1); ok {
			return version1
		}
	}
	return h.Info[0]
}

// decodeInfoVersion1 decodes the description of a snapshot: index, term, and the lists of
// voters, learners and outgoing voters. Lists and names follow their length as a uvarint.
func decodeInfoVersion1(b []byte) (raft.SnapshotInfo, error) {
	r := decode.Reader{Rest: b}
	info := raft.SnapshotInfo{Index: r.Uvarint(), Term: r.Uvarint()}
	for _, names := range []*[]string{&info.Membership.Voters, &info.Membership.Learners, &info.Membership.Outgoing} {
		for n := r.Uvarint(); n > 0 && r.Err == nil; n-- {
			*names = append(*names, string(r.Bytes(maxInfoSize)))
		}
	}
	if len(r.Rest) > 0 {
		r.Fail()
	}
	return info, r.Err
}
