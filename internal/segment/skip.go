package segment

import "slices"

// SyncedEnd returns the highest offset up to which a record behind s.Offset says that the segment
// was synced.
func (s *Scanner) SyncedEnd() (end int64) {
	for at := s.Offset; at+RecordHeaderSize <= int64(len(s.data)); at += RecordAlign {
		if r, ok := s.headerAt(at); ok {
			end = max(end, r.synced)
		}
	}
	return end
}

// SkipDamage moves from an invalid record to the next valid header of a record, at limit or
// before. The segment must have been synced up to limit, because remains of incomplete writes can
// lie behind that. single reports whether the skipped bytes are certainly one record.
func (s *Scanner) SkipDamage(limit int64) (single, ok bool) {
	for at := s.Offset + RecordSize(0); at <= min(limit, int64(len(s.data))); at += RecordAlign {
		next, ok := s.headerAt(at)
		if !ok {
			continue
		}
		// The next record links to the CRC that is stored, or to the one that should be.
		damaged := s.data[s.Offset:]
		putSaltAndOffset(s.saltAndOffset[:], s.salt, s.Offset)
		single = next.prevCRC == DecodeRecordHeader(damaged).crc || next.prevCRC == recordHeaderCRC(s.saltAndOffset[:], damaged)
		s.Offset, s.lastCRC = at, next.prevCRC
		return single, true
	}
	return false, false
}

// CorrectHeader is like DecodeHeader for a header in which one bit is wrong. At this length,
// CRC-32C identifies that bit.
func CorrectHeader(b []byte, kind string, number uint64) (h Header, crc uint32, ok bool) {
	b = slices.Clone(b[:min(len(b), HeaderSize)])
	for bit := range 8 * len(b) {
		b[bit/8] ^= 1 << (bit % 8)
		if h, crc, wrong := DecodeHeader(b, kind, number); wrong == "" {
			return h, crc, true
		}
		b[bit/8] ^= 1 << (bit % 8)
	}
	return Header{}, 0, false
}

// EncodeFile returns a whole segment. Each record says that those before it are synced, so the
// caller must sync the file before it gets its name.
func EncodeFile(h Header, kind string, payloads [][]byte) []byte {
	w := Writer{salt: h.Salt, end: HeaderSize}
	w.buffered, w.lastCRC = h.Encode(kind)
	for _, payload := range payloads {
		w.synced = w.end
		w.Buffer(nil, payload)
	}
	return w.buffered
}
