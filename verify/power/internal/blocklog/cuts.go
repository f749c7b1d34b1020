package blocklog

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
)

// A Cut is a power cut just before an event completes.
type Cut struct {
	Event        int      // the index of that event
	Durable      []Write  // these are on the disk; the list begins with that of each earlier cut
	Unflushed    []Write  // any parts of these may be on the disk
	Acknowledged Counters // the store must have this much; counters of zero are left out
	Reached      Counters // the store must not have more; see [Unsynced]
}

// String names the cut for an error.
func (c Cut) String() string {
	return fmt.Sprintf("cut before event %d, with %d torn writes", c.Event, len(c.Unflushed))
}

// Cuts returns the cuts at the last moments before more writes become durable, because the store has
// acknowledged most by then, and one at the end. A flush has two cuts: without its writes, and with them.
//
// The error is [ErrLost] if a counter has decreased during the recording, such as after a kill,
// and [ErrSkipped] if it has passed its unsynced marks.
// A recording without acknowledgements is an error, too, because no cut of it could lose data.
func Cuts(events []Event) ([]Cut, error) {
	var cuts []Cut
	var durable, unflushed []Write
	acknowledged, reached := Counters{}, Counters{}
	addCut := func(event int, torn []Write) {
		cuts = append(cuts, Cut{event, durable, torn, maps.Clone(acknowledged), maps.Clone(reached)})
	}
	for i, e := range events {
		if e.Flush && len(unflushed) > 0 {
			addCut(i, nil)
			addCut(i, unflushed)
			durable = append(durable, unflushed...)
			unflushed = nil
		}
		switch {
		case e.Mark != "":
			if err := applyMark(e.Mark, acknowledged, reached); err != nil {
				return nil, fmt.Errorf("event %d, without a power cut: %w", i, err)
			}
		case len(e.Data) > 0 && e.FUA:
			addCut(i, nil)
			durable = append(durable, e.Write)
		case len(e.Data) > 0:
			unflushed = append(unflushed, e.Write)
		}
	}
	if len(acknowledged) == 0 {
		return nil, errors.New("the recording has no acknowledgement")
	}
	addCut(len(events), nil)
	return cuts, nil
}

// Tear returns random sectors or pages of the writes: about half of them, or nine in ten.
//
// It never splits the first page of the disk. The superblock of ext4 has two sectors there with one
// checksum, and the kernel does not mount a file system whose superblock is torn.
func Tear(writes []Write, random *rand.Rand) (kept []Write) {
	unit := []int{SectorSize, PageSize}[random.IntN(2)]
	share := []float64{0.5, 0.9}[random.IntN(2)]
	for _, w := range writes {
		size := unit
		if w.Offset < PageSize {
			size = PageSize
		}
		offset := w.Offset
		for part := range slices.Chunk(w.Data, size) {
			if random.Float64() < share {
				kept = append(kept, Write{offset, part})
			}
			offset += int64(len(part))
		}
	}
	return kept
}
