package segment

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"runtime"

	"github.com/parley-go/parley/internal/disk"
)

// A seal follows the last record of a segment, and says that the next segment has existed. Without
// it, a log that has lost its newest files would look like a shorter log. The seal is in the segment
// itself, because a separate file could be lost together with the others.
//
// A seal is the salt of the segment XOR sealMask, in 8 bytes, little-endian. So it is not valid in a
// later use of the file. It is written after the name of the next segment is synced, and is synced
// before that segment gets a record.
//
// A missing seal proves nothing. Releases before v0.6.0 write none, and take one for the remains of
// an incomplete write.
const (
	sealSize = 8
	sealMask = 0x31_6c_61_65_73_79_6c_70 // "plyseal1"; the last character is the version
)

// AppendSeal appends the seal for a segment with this salt.
func AppendSeal(b []byte, salt uint64) []byte {
	return binary.LittleEndian.AppendUint64(b, salt^sealMask)
}

// Sealed reports whether a next segment has existed. Call it after the last record, and before Release.
func (s *Scanner) Sealed() bool { return bytes.HasPrefix(s.data[s.Offset:], AppendSeal(nil, s.salt)) }

// Unseal removes the seal of the segment at a path, whose records a Scanner has read. The log then
// ends with that segment.
func Unseal(fsys disk.FS, path string, s *Scanner) error {
	f, err := fsys.OpenWrite(path)
	if err != nil {
		return err
	}
	return errors.Join(writeAndSync(f, make([]byte, sealSize), s.Offset), f.Close())
}

func writeAndSync(f disk.File, b []byte, at int64) error {
	if _, err := f.WriteAt(b, at); err != nil {
		return err
	}
	return f.Sync()
}

// reserveSeal makes room for the seal of the last segment, which records can fill completely.
func (w *Writer) reserveSeal() error {
	if w.end+sealSize <= w.size {
		return nil
	}
	return w.file.Allocate(w.end + sealSize)
}

// sealPrevious seals the segment before the one that has just begun.
func (w *Writer) sealPrevious(f disk.File, salt uint64, end int64) error {
	if runtime.GOOS == "windows" { // it cannot sync directories, and saves the new name with the file
		if err := w.file.Sync(); err != nil {
			return err
		}
	}
	return writeAndSync(f, AppendSeal(nil, salt), end)
}

// SealFrom adds the seals that a crash or an earlier release has left out, from the segment with this
// number on. Call it right after Resume, when the directory is synced.
//
// It passes over a segment that is damaged or read-only, or that has no room on a full disk, because
// the log can be used without the seal.
func (w *Writer) SealFrom(first uint64) error {
	for number := first; number < w.number; number++ {
		if err := w.sealIfNeeded(number); err != nil {
			return err
		}
	}
	return nil
}

func (w *Writer) sealIfNeeded(number uint64) error {
	h, crc, ok := w.readHeader(number)
	next, _, nextOK := w.readHeader(number + 1)
	if !ok || !nextOK {
		return nil
	}
	seal, end := AppendSeal(nil, h.Salt), next.PrevEnd
	if bytes.Equal(w.read(number, end, sealSize), seal) {
		if next.Number < w.number || w.end > HeaderSize {
			return nil
		}
		// No record has followed, so the seal may be only in memory.
	} else if !endsBefore(NewScanner(w.read(number, 0, end), h, crc), next) {
		return nil
	}
	f, err := w.config.FS.OpenWrite(w.path(Name(number)))
	if err != nil {
		return nil
	}
	if f.Allocate(end+sealSize) != nil {
		return f.Close()
	}
	return errors.Join(writeAndSync(f, seal, end), f.Close())
}

// endsBefore reports whether the records end where the next segment says. After a repair they may
// not, and a seal at that place would overwrite one of them.
func endsBefore(s *Scanner, next Header) bool {
	for more := true; more; {
		_, more = s.Next()
	}
	_, follows := s.CheckNext(next)
	return follows
}

func (w *Writer) readHeader(number uint64) (h Header, crc uint32, ok bool) {
	h, crc, wrong := DecodeHeader(w.read(number, 0, HeaderSize), w.config.Kind, number)
	return h, crc, wrong == ""
}

// read returns a part of a segment, or nil if that cannot be read.
func (w *Writer) read(number uint64, at, length int64) []byte {
	f, err := w.config.FS.Open(w.path(Name(number)))
	if err != nil {
		return nil
	}
	defer f.Close()
	if size, err := f.Size(); err != nil || at < 0 || length < 0 || length > min(size-at, math.MaxInt32) {
		return nil
	}
	b := make([]byte, length)
	if disk.ReadFull(f, b, at) != nil {
		return nil
	}
	return b
}
