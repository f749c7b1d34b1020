// Package snapshot defines the formats of snapshots and backups, and copies snapshots between nodes.
//
// The contents carry the checksum of the node that wrote them, and no copy succeeds unless it
// matches. A [Server] on the leader answers the requests of a [Fetch] on the follower. Neither
// knows the core of its node.
package snapshot

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"

	"github.com/parley-go/parley/raft/internal/decode"
	"github.com/parley-go/parley/raft/internal/sessions"
)

// The contents of a snapshot are: a version byte, the length of the session table in 8
// bytes, the session table, the data of the state machine, and a CRC-32C of all that in 4
// bytes. Numbers are little-endian. The checksum is copied with the snapshot, so every
// node checks what the first one has written.
const (
	snapshotVersion    = 1
	snapshotHeaderSize = 1 + 8
	checksumSize       = 4
)

// ErrDamaged means that the contents of a snapshot are invalid.
var ErrDamaged = errors.New("raft: damaged snapshot")

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// ReadSessions decodes the contents of a snapshot up to the data of the state machine.
func ReadSessions(content io.Reader, size int64, table *sessions.Table) error {
	if size < snapshotHeaderSize+checksumSize {
		return fmt.Errorf("%w: it has %d bytes", ErrDamaged, size)
	}
	var header [snapshotHeaderSize]byte
	if _, err := io.ReadFull(content, header[:]); err != nil {
		return err
	}
	if err := decode.CheckVersion("the snapshot", uint32(header[0]), snapshotVersion); err != nil {
		return err
	}
	length := binary.LittleEndian.Uint64(header[1:])
	if length > uint64(size-snapshotHeaderSize-checksumSize) {
		return fmt.Errorf("%w: wrong header", ErrDamaged)
	}
	encoded := make([]byte, length)
	if _, err := io.ReadFull(content, encoded); err != nil {
		return err
	}
	return table.Decode(encoded)
}

// Restore decodes the contents of a snapshot.
func Restore(r io.ReaderAt, size int64, table *sessions.Table, restore func(io.Reader) error) error {
	sum := newChecksum()
	content := io.TeeReader(bufio.NewReaderSize(io.NewSectionReader(r, 0, size-checksumSize), 64<<10), sum)
	if err := ReadSessions(content, size, table); err != nil {
		return err
	}
	if err := restore(content); err != nil {
		return fmt.Errorf("the state machine: %w", err)
	}
	if _, err := io.Copy(io.Discard, content); err != nil { // Restore may not have read everything
		return err
	}
	var checksum [checksumSize]byte
	if _, err := r.ReadAt(checksum[:], size-checksumSize); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if binary.LittleEndian.Uint32(checksum[:]) != sum.Sum32() {
		return fmt.Errorf("%w: wrong checksum", ErrDamaged)
	}
	return nil
}

// A checksumVerifier compares the contents of a snapshot with the checksum at their end.
type checksumVerifier struct {
	sum       hash.Hash32
	remaining uint64 // bytes before the checksum
	checksum  []byte
}

// Write adds the next part of the contents. The error is always nil.
func (v *checksumVerifier) Write(data []byte) (int, error) {
	n := min(uint64(len(data)), v.remaining)
	v.sum.Write(data[:n])
	v.remaining -= n
	v.checksum = append(v.checksum, data[n:]...)
	return len(data), nil
}

func (v *checksumVerifier) verify() error {
	if len(v.checksum) != checksumSize || binary.LittleEndian.Uint32(v.checksum) != v.sum.Sum32() {
		return fmt.Errorf("%w: wrong checksum", ErrDamaged)
	}
	return nil
}

// Write encodes the contents of a snapshot.
func Write(w io.Writer, table []byte, writeState func(io.Writer) error) error {
	sum := newChecksum()
	buffered := bufio.NewWriterSize(io.MultiWriter(w, sum), 64<<10)
	header := binary.LittleEndian.AppendUint64([]byte{snapshotVersion}, uint64(len(table)))
	_, _ = buffered.Write(append(header, table...)) // Flush returns the error
	if err := writeState(buffered); err != nil {
		return fmt.Errorf("the state machine: %w", err)
	}
	if err := buffered.Flush(); err != nil {
		return err
	}
	_, err := w.Write(binary.LittleEndian.AppendUint32(nil, sum.Sum32()))
	return err
}
