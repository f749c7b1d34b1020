package pbft

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

// A snapshot has these parts. Lengths have 8 bytes, in little-endian order.
//
//	state of the StateMachine | nodeState | its length | manifest | its length
//
// The first three are the body. It is the same on all members, and is sent in pieces.

const (
	pieceSize  = 256 << 10
	maxPieces  = 1 << 16 // so that a manifest fits into one message
	lengthSize = 8
)

// totals counts all that the group has decided.
type totals struct{ operations, bytes uint64 }

// nodeState is the replicated state outside of the StateMachine.
type nodeState struct {
	version  uint8 // see snapshotVersion
	author   int   // of the last batch
	totals   totals
	sessions sessionTable
}

func (s *nodeState) code(c *codec.Codec) {
	s.version = c.Version
	codec.Bounded(c, &s.author, core.MaxMembers-1)
	codec.Int(c, &s.totals.operations)
	codec.Int(c, &s.totals.bytes)
	s.sessions.code(c)
}

// A manifest describes the body of a snapshot, and proves that it is right.
type manifest struct {
	number   uint64 // of the last batch
	size     int64
	pieces   []core.Digest
	votes    []core.Vote      // of f+1 members for the fields above
	decision core.Certificate // of the last batch
}

func (m *manifest) codeSigned(c *codec.Codec) {
	codec.Int(c, &m.number)
	codec.Bounded(c, &m.size, pieceSize*maxPieces)
	codeDigests(c, &m.pieces, maxPieces)
	c.Require(int64(len(m.pieces)) == (m.size+pieceSize-1)/pieceSize)
}

func (m *manifest) code(c *codec.Codec) {
	m.codeSigned(c)
	core.CodeVotes(c, &m.votes)
	m.decision.Code(c)
}

func (m *manifest) statement() core.Statement {
	var c codec.Codec
	m.codeSigned(&c)
	return core.Statement{Kind: core.Checkpoint, Number: m.number, Digest: sha256.Sum256(c.Data)}
}

func (m *manifest) isProved(k *keyring) bool {
	return core.SignedBy(k, k.witnesses(), m.statement(), m.votes) && m.decision.Proves(k, len(k.names), core.Commit, m.number)
}

func encodeTrailer(version uint8, f format) []byte {
	data := encodeVersion(version, f)
	return binary.LittleEndian.AppendUint64(data, uint64(len(data)))
}

// readTrailer decodes the part that ends at an offset, and returns where it begins.
func readTrailer(r io.ReaderAt, end int64, newest uint8, f format) (begin int64, err error) {
	if end -= lengthSize; end < 0 {
		return 0, errMalformed
	}
	data, err := readAt(r, end, lengthSize)
	if err != nil {
		return 0, err
	}
	length := binary.LittleEndian.Uint64(data)
	if length > uint64(end) {
		return 0, errMalformed
	}
	begin = end - int64(length)
	if data, err = readAt(r, begin, int64(length)); err != nil {
		return 0, err
	}
	return begin, decodeUpTo(newest, data, f)
}

func readAt(r io.ReaderAt, offset, size int64) ([]byte, error) {
	data := make([]byte, size)
	_, err := io.ReadFull(io.NewSectionReader(r, offset, size), data)
	return data, err
}

// A snapshot is a committed snapshot that is open for reading.
type snapshot struct {
	manifest
	reader raft.SnapshotReader
}

func openSnapshot(storage raft.Storage) (*snapshot, error) {
	r, err := storage.OpenSnapshot()
	if err != nil {
		return nil, err
	}
	s := &snapshot{reader: r}
	size, err := readTrailer(r, r.Size(), formatVersion, s.code)
	if err == nil && size != s.size {
		err = errMalformed
	}
	if err != nil {
		s.close()
		return nil, fmt.Errorf("reading the snapshot: %w", err)
	}
	return s, nil
}

func (s *snapshot) close() { _ = s.reader.Close() } // nothing was written

func (s *snapshot) contents() (own nodeState, machine *io.SectionReader, err error) {
	size, err := readTrailer(s.reader, s.size, snapshotVersion, own.code)
	return own, io.NewSectionReader(s.reader, 0, size), err
}

// restoreMachine calls Restore. It also fails after a read error that Restore has taken for the end.
func restoreMachine(machine raft.StateMachine, state *io.SectionReader) error {
	in := &observedReader{r: state}
	buffered := bufio.NewReaderSize(in, int(min(state.Size(), pieceSize)))
	if err := machine.Restore(buffered); err != nil {
		return err
	}
	return in.err
}

// An observedReader remembers the error of a failed read.
type observedReader struct {
	r   io.Reader
	err error
}

// Read implements io.Reader.
func (o *observedReader) Read(b []byte) (int, error) {
	n, err := o.r.Read(b)
	if err != nil && err != io.EOF {
		o.err = err
	}
	return n, err
}

func (s *snapshot) piece(i int) ([]byte, error) {
	if i >= len(s.pieces) {
		return nil, errMalformed
	}
	offset := int64(i) * pieceSize
	return readAt(s.reader, offset, min(pieceSize, s.size-offset))
}

// A pieceWriter cuts the body of a snapshot into pieces, and enters them into a manifest.
type pieceWriter struct {
	manifest *manifest
	write    func(piece []byte) error
	buffer   []byte
	err      error
}

// Write implements io.Writer. After an error, all calls fail.
func (w *pieceWriter) Write(p []byte) (written int, err error) {
	for written < len(p) && w.err == nil {
		size := min(len(p)-written, pieceSize-len(w.buffer))
		w.buffer = append(w.buffer, p[written:written+size]...)
		if written += size; len(w.buffer) == pieceSize {
			w.err = w.flush()
		}
	}
	return written, w.err
}

func (w *pieceWriter) flush() error {
	piece, m := w.buffer, w.manifest
	if w.err != nil || len(piece) == 0 {
		return w.err
	}
	if len(m.pieces) == maxPieces {
		return errors.New("the snapshot has more than 16 GiB")
	}
	m.pieces, m.size = append(m.pieces, sha256.Sum256(piece)), m.size+int64(len(piece))
	w.buffer = piece[:0]
	return w.write(piece)
}
