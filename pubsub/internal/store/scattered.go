package store

import (
	"slices"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/segment"
)

// maxLayoutBytes limits the memory of the layouts of a Cursor.
const maxLayoutBytes = 8 << 20

// scattered lets a Cursor read at more places than it has room for blocks, as a group does that gives
// turns to many tenants. The Cursor remembers where the records of an evicted block begin, and then
// reads only the record that it needs. Otherwise each entry would cost the read of a whole block.
type scattered struct {
	isOn        bool
	layouts     map[uint64]layout // by the first offset of their block
	layoutBytes int

	handle disk.File // open only while isOn
	number uint64    // of that file
	buffer []byte
	latest Entry // has its data in buffer; a group reads a message twice in a row
}

// A layout has the position of each entry within its block, and then the end of the last one.
type layout []uint32

// BeginScattered prepares for calls of Get at many places. The Cursor can keep a file open until
// EndScattered.
func (c *Cursor) BeginScattered() { c.scattered.isOn = true }

// EndScattered closes that file.
func (c *Cursor) EndScattered() {
	c.scattered.isOn, c.scattered.latest = false, Entry{}
	c.scattered.closeFile()
}

func (x *scattered) closeFile() {
	if x.handle != nil {
		_ = x.handle.Close() // it was only read
		x.handle = nil
	}
}

// remember notes the layout of a block that is about to be evicted.
func (x *scattered) remember(f *file, b *cachedBlock) {
	const overhead = 64    // of an entry of the map
	if b.first < f.first { // its file is deleted
		return
	}
	if x.layouts == nil || x.layoutBytes > maxLayoutBytes {
		x.layouts, x.layoutBytes = map[uint64]layout{}, 0
	}
	l := make(layout, 0, len(b.entries)+1)
	var position int64
	for len(l) < len(b.entries) {
		record := b.buffer[position:]
		size := segment.DecodeRecordHeader(record).Size
		if _, isEntry := f.decodePayload(record[segment.RecordHeaderSize:][:size], 0); isEntry {
			l = append(l, uint32(position))
		}
		position += segment.RecordSize(size)
	}
	x.layouts[b.first] = append(l, uint32(position))
	x.layoutBytes += overhead + 4*cap(l)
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
	if b.damaged || i+1 >= len(l) {
		return e, false
	}
	if x.handle == nil || x.number != f.number {
		x.closeFile()
		handle, err := s.config.FS.Open(s.path(f.number))
		if err != nil {
			return e, false
		}
		x.handle, x.number = handle, f.number
	}
	size := int(l[i+1] - l[i])
	x.buffer, x.latest = slices.Grow(x.buffer[:0], size)[:size], Entry{}
	if n, _ := x.handle.ReadAt(x.buffer, b.position+int64(l[i])); n < size {
		return e, false
	}
	payload, _, ok := segment.CutRecord(x.buffer)
	e, isEntry := f.decodePayload(payload, offset)
	if !ok || !isEntry || e.Offset != offset {
		return e, false
	}
	x.latest = e
	return e, true
}
