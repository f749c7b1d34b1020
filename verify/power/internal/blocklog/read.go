// Package blocklog reads a recording of Linux's dm-log-writes, and calculates what a power cut could
// have left on the disk.
package blocklog

import (
	"encoding/binary"
	"fmt"
	"io"
)

// The units in which a write can be torn, in bytes.
const (
	SectorSize = 512
	PageSize   = 4096
)

// A Write is data at an offset of a disk, in bytes.
type Write struct {
	Offset int64
	Data   []byte
}

// An Event is an entry of a recording. The kernel lists a plain write just before the flush that
// makes it durable, and all other events when they complete.
type Event struct {
	Write
	Flush bool   // all earlier writes become durable, before this one begins
	FUA   bool   // force unit access: this write is durable without a flush
	Mark  string // a result of [Mark]
}

// A recording is a superblock and a series of entries. Each takes a sector, and the data of a write
// follows its entry. drivers/md/dm-log-writes.c defines the layout.
type (
	superblock struct {
		Magic, Version, Entries uint64
		_                       [SectorSize - 24]byte
	}
	entry struct {
		Sector, Sectors, Flags, MarkSize uint64
		Mark                             [SectorSize - 32]byte
	}
)

const magic = 0x6a736677736872

const (
	flagFlush = 1 << iota
	flagFUA
	flagDiscard
	flagMark
)

// Read returns the events of a recording. It ignores discards, as a disk may.
func Read(r io.Reader) ([]Event, error) {
	var super superblock
	if err := binary.Read(r, binary.LittleEndian, &super); err != nil {
		return nil, fmt.Errorf("reading the recording: %w", err)
	}
	if super.Magic != magic || super.Version != 1 {
		return nil, fmt.Errorf("unknown format of the recording: magic %#x, version %d", super.Magic, super.Version)
	}
	var events []Event
	for i := range super.Entries {
		event, err := readEvent(r)
		if err != nil {
			return nil, fmt.Errorf("reading event %d of the recording: %w", i, err)
		}
		events = append(events, event)
	}
	return events, nil
}

func readEvent(r io.Reader) (Event, error) {
	var e entry
	if err := binary.Read(r, binary.LittleEndian, &e); err != nil {
		return Event{}, err
	}
	if e.Flags&flagMark != 0 {
		return Event{Mark: string(e.Mark[:e.MarkSize])}, nil
	}
	event := Event{Flush: e.Flags&flagFlush != 0, FUA: e.Flags&flagFUA != 0}
	if e.Flags&flagDiscard != 0 {
		return event, nil
	}
	event.Offset = int64(e.Sector) * SectorSize
	event.Data = make([]byte, e.Sectors*SectorSize)
	_, err := io.ReadFull(r, event.Data)
	return event, err
}
