package wal

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/raft"
)

// maxSnapshots is the number of snapshots that are kept. The older one is used if the
// newest is damaged.
const maxSnapshots = 2

// syncEvery is the number of bytes after which a snapshot is synced. With one sync at the
// end, the log would have to wait for the whole snapshot.
const syncEvery = 4 << 20

// A snapshotFile identifies a snapshot in the directory.
type snapshotFile struct {
	index, term uint64
}

func (s snapshotFile) name() string {
	return fmt.Sprintf("%016x-%016x%s", s.index, s.term, snapshotExt)
}

func (s snapshotFile) compare(o snapshotFile) int {
	return cmp.Or(cmp.Compare(s.index, o.index), cmp.Compare(s.term, o.term))
}

func parseSnapshotName(name string) (s snapshotFile, ok bool) {
	index, term, ok := strings.Cut(name, "-")
	if !ok {
		return s, false
	}
	var good [2]bool
	s.index, good[0] = segment.ParseNumber(index, "")
	s.term, good[1] = segment.ParseNumber(term, snapshotExt)
	return s, good[0] && good[1]
}

// tempName returns the name of the file while the snapshot is being written. n makes it
// unique.
func (s snapshotFile) tempName(n int) string { return fmt.Sprintf("%s-%d%s", s.name(), n, tempExt) }

// isTemp reports whether a name is a result of tempName.
func isTemp(name string) bool {
	name, ok := strings.CutSuffix(name, tempExt)
	i := strings.LastIndexByte(name, '-')
	if !ok || i < 0 {
		return false
	}
	_, err := strconv.ParseUint(name[i+1:], 10, 64)
	_, ok = parseSnapshotName(name[:i])
	return ok && err == nil
}

// snapshots manages the snapshots of a directory. It is safe for concurrent use.
type snapshots struct {
	fs  *disk.Watched
	dir string

	onlyUnnamed atomic.Bool // the newest snapshot is not in the directory

	mu        sync.Mutex
	valid     []snapshotFile    // from the oldest to the newest
	damaged   []snapshotFile    // can be removed when the next snapshot is committed
	tempCount int               // number of calls of tempName
	unnamed   *unnamedSnapshot  // nil, or the newest
	writing   map[int]disk.File // the files that close must close, by their tempCount
	closed    bool
}

func (s *snapshots) path(name string) string { return filepath.Join(s.dir, name) }

// oldest returns the index of the oldest snapshot, or 0. The log must keep the entries
// since then.
func (s *snapshots) oldest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.valid) == 0 {
		return 0
	}
	return s.valid[0].index
}

// newest returns the index of the newest snapshot, or 0.
func (s *snapshots) newest() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.newestFile().index
}

// newestFile returns the newest snapshot, or the zero value. The caller holds mu.
func (s *snapshots) newestFile() snapshotFile {
	switch {
	case s.unnamed != nil:
		return s.unnamed.id
	case len(s.valid) == 0:
		return snapshotFile{}
	}
	return s.valid[len(s.valid)-1]
}

// newestNamed returns the index of the newest snapshot in the directory, or 0.
func (s *snapshots) newestNamed() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.valid) == 0 {
		return 0
	}
	return s.valid[len(s.valid)-1].index
}

func (s *snapshots) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	s.dropUnnamed()
	for _, f := range s.writing { // any order: each one is closed alone
		_ = f.Close()
	}
}

// hasClosed reports whether close has closed the file of an unfinished snapshot.
func (s *snapshots) hasClosed(number int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed && s.writing[number] != nil
}

// beginWriting has a file closed together with the Log, if the next Open could otherwise not remove
// it. On other systems only its writer closes it, because a sync may be using its descriptor.
func (s *snapshots) beginWriting(number int, f disk.File) error {
	if disk.CanRemoveWhileWriting(s.fs.FS) {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return errors.Join(ErrClosed, f.Close())
	}
	s.writing[number] = f
	return nil
}

// endWriting undoes beginWriting, and reports whether the file is still open.
func (s *snapshots) endWriting(number int) (open bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	open = !s.closed || s.writing[number] == nil
	delete(s.writing, number)
	return open
}

func (s *snapshots) create(info raft.SnapshotInfo) (raft.SnapshotWriter, error) {
	head, err := appendInfo(nil, info)
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.tempCount++
	id := snapshotFile{info.Index, info.Term}
	tempNumber := s.tempCount
	temp := id.tempName(tempNumber)
	closed := s.closed
	s.mu.Unlock()
	if closed {
		return nil, ErrClosed
	}
	f, err := s.fs.Create(s.path(temp))
	if err != nil && s.fs.Deleted() {
		temp = ""
		f, err = s.fs.CreateUnnamed()
	}
	if err != nil {
		return nil, err
	}
	if err := s.beginWriting(tempNumber, f); err != nil {
		return nil, err
	}
	w := &snapshotWriter{
		snapshots: s, id: id, temp: temp, tempNumber: tempNumber, file: f, block: make([]byte, 0, blockSize+crcSize),
		headerCRC: binary.LittleEndian.Uint32(head[len(head)-crcSize:]),
	}
	if err := w.write(head); err != nil {
		return nil, errors.Join(err, w.Abort())
	}
	return w, nil
}

// A snapshotWriter writes a snapshot to a temporary file.
type snapshotWriter struct {
	snapshots  *snapshots
	id         snapshotFile
	temp       string // empty for an unnamed snapshot
	tempNumber int
	file       disk.File // nil after Commit or Abort

	headerCRC uint32 // see snapshot_format.go
	block     []byte // the present block
	number    int64  // of the block
	size      int64  // of the contents so far
	offset    int64  // in the file
	synced    int64
	err       error // the first error
}

func (w *snapshotWriter) write(b []byte) error {
	if w.err != nil {
		return w.err
	}
	_, w.err = w.file.WriteAt(b, w.offset)
	w.offset += int64(len(b))
	if w.err == nil && w.offset-w.synced >= syncEvery {
		w.synced = w.offset
		w.err = w.file.Sync()
	}
	if w.err != nil && w.snapshots.hasClosed(w.tempNumber) {
		w.err = nil // Commit returns ErrClosed
	}
	return w.err
}

// Write appends to the contents.
func (w *snapshotWriter) Write(p []byte) (n int, err error) {
	if w.file == nil {
		return 0, errEnded
	}
	for n < len(p) {
		k := copy(w.block[len(w.block):blockSize], p[n:])
		w.block = w.block[:len(w.block)+k]
		if len(w.block) == blockSize {
			if err := w.flush(); err != nil {
				return n, err
			}
		}
		n += k
	}
	w.size += int64(n)
	return n, w.err
}

var errEnded = errors.New("wal: the snapshot was committed or aborted")

func (w *snapshotWriter) flush() error {
	sum := blockCRC(w.headerCRC, w.number, w.block)
	err := w.write(binary.LittleEndian.AppendUint32(w.block, sum))
	w.number++
	w.block = w.block[:0]
	return err
}

// Commit makes this the newest snapshot.
func (w *snapshotWriter) Commit() error {
	if w.file == nil {
		return errEnded
	}
	if len(w.block) > 0 {
		_ = w.flush() // w.err has the error
	}
	end := binary.LittleEndian.AppendUint64(nil, uint64(w.size))
	end = binary.LittleEndian.AppendUint32(end, blockCRC(w.headerCRC, w.number, end))
	if w.write(end) == nil {
		w.err = w.file.Sync()
	}
	f := w.takeFile()
	if f == nil {
		return ErrClosed
	}
	if w.err != nil {
		return errors.Join(w.err, f.Close(), w.snapshots.removeTemp(w.temp))
	}
	if w.temp == "" || w.snapshots.fs.Deleted() {
		return w.snapshots.commitUnnamed(w.id, f)
	}
	if err := f.Close(); err != nil {
		return errors.Join(err, w.snapshots.removeTemp(w.temp))
	}
	return w.snapshots.commit(w.id, w.temp)
}

// Abort removes the snapshot. After Commit it does nothing.
func (w *snapshotWriter) Abort() error {
	f := w.takeFile()
	if f == nil {
		return nil
	}
	return errors.Join(f.Close(), w.snapshots.removeTemp(w.temp))
}

// takeFile ends the writer. It returns the file, or nil if that is closed already.
func (w *snapshotWriter) takeFile() disk.File {
	f := w.file
	w.file = nil
	if f == nil || !w.snapshots.endWriting(w.tempNumber) {
		return nil
	}
	return f
}

// removeTemp removes a temporary file. It does nothing after Close, because another Log
// may have opened the directory, and may use the same name.
func (s *snapshots) removeTemp(temp string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed || temp == "" {
		return nil
	}
	return s.remove(temp)
}

func (s *snapshots) remove(name string) error {
	if err := s.fs.Remove(s.path(name)); !disk.WasMissing(err) {
		return err
	}
	return nil
}

// commit renames a complete file, and removes the snapshots that are not needed any more.
func (s *snapshots) commit(id snapshotFile, temp string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return ErrClosed // see removeTemp
	}
	if id.compare(s.newestFile()) < 0 {
		return s.remove(temp)
	}
	if err := s.fs.Rename(s.path(temp), s.path(id.name())); err != nil {
		return errors.Join(err, s.remove(temp))
	}
	if err := s.fs.SyncDir(s.dir); err != nil {
		return err
	}
	disk.Track(s.fs, s.path(id.name()))
	if n := len(s.valid); n > 0 && s.valid[n-1] != id {
		disk.Ignore(s.fs, s.path(s.valid[n-1].name()))
	}
	s.dropUnnamed()
	s.damaged = slices.DeleteFunc(s.damaged, func(b snapshotFile) bool { return b == id })
	if !slices.Contains(s.valid, id) {
		s.valid = append(s.valid, id)
	}
	// If a file cannot be removed now, the next commit tries again.
	s.damaged = slices.DeleteFunc(s.damaged, func(b snapshotFile) bool { return s.remove(b.name()) == nil })
	for len(s.valid) > maxSnapshots {
		if s.remove(s.valid[0].name()) != nil {
			break
		}
		s.valid = s.valid[1:]
	}
	return nil
}

// open opens the newest snapshot.
func (s *snapshots) open() (raft.SnapshotReader, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	if s.unnamed != nil {
		return s.openUnnamed()
	}
	if len(s.valid) == 0 {
		return nil, raft.ErrNoSnapshot
	}
	return openSnapshot(s.fs, s.path(s.valid[len(s.valid)-1].name()))
}

func openSnapshot(fs disk.FS, path string) (*snapshotReader, error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, err
	}
	return readSnapshot(f, path)
}

// readSnapshot returns a reader that owns the file. It closes the file after an error.
func readSnapshot(f disk.File, path string) (*snapshotReader, error) {
	l, err := readLayout(f, path)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	r := &snapshotReader{file: f, path: path, layout: l}
	r.buffers.New = func() any {
		b := make([]byte, blockSize+crcSize)
		return &b
	}
	return r, nil
}

// A snapshotReader reads a snapshot and checks every block.
type snapshotReader struct {
	file    disk.File
	path    string
	layout  *snapshotLayout
	buffers sync.Pool
}

func (r *snapshotReader) Info() raft.SnapshotInfo { return r.layout.info }
func (r *snapshotReader) Size() int64             { return r.layout.size }
func (r *snapshotReader) Close() error            { return r.file.Close() }

// ReadAt reads whole blocks, and returns the requested part of them.
func (r *snapshotReader) ReadAt(p []byte, at int64) (n int, err error) {
	if at < 0 {
		return 0, fmt.Errorf("wal: negative offset %d in a snapshot", at)
	}
	buffer := r.buffers.Get().(*[]byte)
	defer r.buffers.Put(buffer)
	for n < len(p) {
		if at >= r.layout.size {
			return n, io.EOF
		}
		b, err := r.layout.readBlock(r.file, r.path, at/blockSize, *buffer)
		if err != nil {
			return n, err
		}
		k := copy(p[n:], b[at%blockSize:])
		n += k
		at += int64(k)
	}
	return n, nil
}
