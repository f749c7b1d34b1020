package store

import (
	"slices"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/segment"
)

// The limits of the scattered reads of a Cursor.
const (
	maxLayoutBytes = 8 << 20
	maxPieces      = 2048
	pieceSize      = 4 << 10
	maxOpenFiles   = 16
)

// scattered lets a Cursor read at more places than it has room for blocks, as a group does that gives
// turns to many tenants. The Cursor remembers where the records of an evicted block begin, and then
// reads only the record that it needs. Otherwise each entry would cost the read of a whole block.
type scattered struct {
	isOn        bool
	layouts     map[uint64]*layout // by the first offset of their block
	layoutBytes int
	bytesRead   int // since BeginScattered

	files  map[uint64]disk.File // by number; empty unless isOn
	single piece                // for an entry that does not follow the previous one of its block
	pieces []*piece             // for the others; the oldest is reused first
	latest Entry                // a group reads a message twice in a row
}

// A layout describes the records of a block.
type layout struct {
	starts []uint32 // the position of each entry within the block, and then the end of the last one
	next   int      // the index after the entry that was read last
	piece  *piece
}

// A piece has some records of a block.
type piece struct {
	owner *layout
	start uint32
	data  []byte
}

// BeginScattered prepares for calls of Get at many places. The Cursor can keep files open until
// EndScattered.
func (c *Cursor) BeginScattered() { c.scattered.isOn, c.scattered.bytesRead = true, 0 }

// ScatteredBytes returns how much the Cursor has read since BeginScattered, or 0 after EndScattered.
// A read counts as a page at least.
func (c *Cursor) ScatteredBytes() int {
	if !c.scattered.isOn {
		return 0
	}
	return c.scattered.bytesRead
}

// EndScattered closes those files.
func (c *Cursor) EndScattered() {
	c.scattered.isOn, c.scattered.latest = false, Entry{}
	c.scattered.closeFiles()
}

func (x *scattered) closeFiles() {
	for _, f := range x.files { // any order: each file on its own
		_ = f.Close() // it was only read
	}
	clear(x.files)
}

// remember notes the layout of a block that is about to be evicted.
func (x *scattered) remember(f *file, b *cachedBlock) {
	const overhead = 96    // of a layout in the map
	if b.first < f.first { // its file is deleted
		return
	}
	if x.layouts == nil || x.layoutBytes > maxLayoutBytes {
		x.layouts, x.layoutBytes = map[uint64]*layout{}, 0
	}
	starts := make([]uint32, 0, len(b.entries)+1)
	var position int64
	for len(starts) < len(b.entries) {
		record := b.buffer[position:]
		size := segment.DecodeRecordHeader(record).Size
		if _, isEntry := f.decodePayload(record[segment.RecordHeaderSize:][:size], 0); isEntry {
			starts = append(starts, uint32(position))
		}
		position += segment.RecordSize(size)
	}
	x.layouts[b.first] = &layout{starts: append(starts, uint32(position))}
	x.layoutBytes += overhead + 4*cap(starts)
}

// get reads one entry whose block has a layout. After any failure, the caller reads the whole block,
// which finds the cause.
func (x *scattered) get(s *Store, offset uint64) (e Entry, ok bool) {
	f := s.fileOf(offset)
	index, err := s.indexOf(f)
	if err != nil || offset < f.first || offset >= index.next {
		return e, false
	}
	b := index.blocks[index.blockAfter(offset)-1]
	l, i := x.layouts[b.offset], int(offset-b.offset)
	if l == nil || b.damaged || i+1 >= len(l.starts) {
		return e, false
	}
	x.latest = Entry{}
	from, to, p := l.starts[i], l.starts[i+1], l.piece
	if p == nil || p.owner != l || from < p.start || to > p.start+uint32(len(p.data)) {
		if p = &x.single; i == l.next && to-from <= pieceSize/2 {
			p, to = x.pieceFor(l), min(from+pieceSize, l.starts[len(l.starts)-1])
		}
		p.start, p.data = from, slices.Grow(p.data[:0], int(to-from))[:to-from]
		if !x.readAt(s, f, p.data, b.position+int64(from)) {
			p.owner = nil
			return e, false
		}
	}
	l.next = i + 1
	payload, _, ok := segment.CutRecord(p.data[from-p.start:])
	e, isEntry := f.decodePayload(payload, offset)
	if !ok || !isEntry || e.Offset != offset {
		return e, false
	}
	x.latest = e
	return e, true
}

// pieceFor returns the piece of a layout, or gives it one.
func (x *scattered) pieceFor(l *layout) *piece {
	if l.piece != nil && l.piece.owner == l {
		return l.piece
	}
	p := &piece{}
	if len(x.pieces) == maxPieces {
		p, x.pieces = x.pieces[0], x.pieces[1:]
	}
	p.owner, l.piece, x.pieces = l, p, append(x.pieces, p)
	return p
}

// readAt fills data, and reports whether it could.
func (x *scattered) readAt(s *Store, f *file, data []byte, position int64) bool {
	handle := x.files[f.number]
	if handle == nil {
		if len(x.files) == maxOpenFiles {
			x.closeFiles()
		}
		var err error
		if handle, err = s.config.FS.Open(s.path(f.number)); err != nil {
			x.closeFiles() // the read of the block may need their descriptors
			return false
		}
		if x.files == nil {
			x.files = map[uint64]disk.File{}
		}
		x.files[f.number] = handle
	}
	x.bytesRead += max(len(data), pieceSize)
	n, _ := handle.ReadAt(data, position)
	return n == len(data)
}
