// Package segment contains the format of logs on disk, a scanner that finds the end of a
// log after a crash, and a writer.
//
// A log is a sequence of files with increasing numbers: the segments. A segment has a
// header (see [Header]), and then records (see [RecordHeader]). When the next segment
// exists, it ends with a seal (see [Scanner.Sealed]). The packages that use it define what
// the payload of a record means.
package segment

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// A Header describes a segment. It takes the first 512 bytes of the file. Numbers are
// little-endian:
//
//	0    8 bytes that say what kind of log it is
//	8    uint32  version of the format: 1
//	12   uint32  0
//	16   uint64  number of the segment
//	24   uint64  offset of the end of the segment before; 0 for the first one
//	32   uint32  CRC of the last record there
//	36   uint32  0
//	40   uint64  salt, a random number
//	48           info, then zeros
//	508  uint32  CRC-32C of bytes 0 to 507
type Header struct {
	OtherVersion bool // set by DecodeHeader: the header is not damaged, but its format is unknown

	Number  uint64
	PrevEnd int64
	PrevCRC uint32
	Salt    uint64
	Info    []byte // data that the caller still needs after earlier segments are removed
}

const (
	// HeaderSize is the size of a Header in the file.
	HeaderSize = 512
	// MaxInfo is the largest size of Header.Info.
	MaxInfo = HeaderSize - infoOffset - 4
	// MaxOffset is the largest offset in a segment. Records store offsets in 4 bytes.
	MaxOffset = 1<<32 - 1

	infoOffset = 48
	version    = 1
)

// castagnoli is the table of CRC-32C.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Encode returns the encoded header and its CRC. kind has 8 bytes, and Info at most
// MaxInfo.
func (h Header) Encode(kind string) ([]byte, uint32) {
	b := make([]byte, HeaderSize)
	copy(b, kind)
	binary.LittleEndian.PutUint32(b[8:], version)
	binary.LittleEndian.PutUint64(b[16:], h.Number)
	binary.LittleEndian.PutUint64(b[24:], uint64(h.PrevEnd))
	binary.LittleEndian.PutUint32(b[32:], h.PrevCRC)
	binary.LittleEndian.PutUint64(b[40:], h.Salt)
	copy(b[infoOffset:HeaderSize-4], h.Info)
	crc := crc32.Checksum(b[:HeaderSize-4], castagnoli)
	binary.LittleEndian.PutUint32(b[HeaderSize-4:], crc)
	return b, crc
}

// DecodeHeader returns the header of the segment with this number, and its CRC. If the
// header is damaged, wrong says why. Info has MaxInfo bytes and refers to b.
func DecodeHeader(b []byte, kind string, number uint64) (h Header, crc uint32, wrong string) {
	if len(b) < HeaderSize {
		return h, 0, "the file is shorter than the header of a segment"
	}
	crc = crc32.Checksum(b[:HeaderSize-4], castagnoli)
	if binary.LittleEndian.Uint32(b[HeaderSize-4:]) != crc || string(b[:8]) != kind {
		return h, 0, "the checksum of the segment's header is wrong"
	}
	if v := binary.LittleEndian.Uint32(b[8:]); v != version {
		return Header{OtherVersion: true}, 0, fmt.Sprintf("unknown version %d of the format, this program knows version %d", v, version)
	}
	h = Header{
		Number:  binary.LittleEndian.Uint64(b[16:]),
		PrevEnd: int64(binary.LittleEndian.Uint64(b[24:])),
		PrevCRC: binary.LittleEndian.Uint32(b[32:]),
		Salt:    binary.LittleEndian.Uint64(b[40:]),
		Info:    b[infoOffset : HeaderSize-4],
	}
	if h.Number != number {
		return h, 0, fmt.Sprintf("the header is that of segment %d", h.Number)
	}
	return h, crc, ""
}

// The files of a log have their number as name. A spare is a file for a future segment.
const (
	segmentExt = ".wal"
	spareExt   = ".spare"
)

// Name returns the file name of a segment.
func Name(number uint64) string { return fmt.Sprintf("%016x%s", number, segmentExt) }

// SpareName returns the file name of a spare.
func SpareName(number uint64) string { return fmt.Sprintf("%016x%s", number, spareExt) }

// ParseNumber returns the number in a file name with this extension.
func ParseNumber(name, ext string) (uint64, bool) {
	hex, ok := strings.CutSuffix(name, ext)
	if !ok || len(hex) != 16 {
		return 0, false
	}
	n, err := strconv.ParseUint(hex, 16, 64)
	return n, err == nil
}

// Files are the files of a log in a directory.
type Files struct {
	Segments  []uint64 // their numbers, in order and without a gap
	Spares    []string
	Removable []string // incomplete files, and segments before a gap
}

// FindFiles finds the files of a log among the names in a directory. It ignores files
// with other names.
func FindFiles(names []string) (f Files) {
	var spares []string
	for _, name := range names {
		switch filepath.Ext(name) {
		case segmentExt:
			if number, ok := ParseNumber(name, segmentExt); ok {
				f.Segments = append(f.Segments, number)
			}
		case spareExt:
			if _, ok := ParseNumber(name, spareExt); ok {
				spares = append(spares, name)
			}
		}
	}
	slices.SortFunc(f.Segments, cmp.Compare)
	// Segments before a gap are left from a removal that did not finish.
	for i := len(f.Segments) - 1; i > 0; i-- {
		if f.Segments[i-1]+1 == f.Segments[i] {
			continue
		}
		for _, number := range f.Segments[:i] {
			f.Removable = append(f.Removable, Name(number))
		}
		f.Segments = f.Segments[i:]
		break
	}
	for _, name := range spares {
		// A spare with the number of the next segment is incomplete.
		if number, _ := ParseNumber(name, spareExt); len(f.Segments) > 0 && number <= f.Segments[len(f.Segments)-1] {
			f.Spares = append(f.Spares, name)
		} else {
			f.Removable = append(f.Removable, name)
		}
	}
	return f
}
