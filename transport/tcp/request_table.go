package tcp

import (
	"maps"
	"slices"
)

// The two streams of a connection are not in order with each other, and a request that must be
// delivered outlives its call. So several requests can have the same slot, and the arrival of one
// says nothing about the others. Only a whole number identifies a call.

// A requestTable has the requests of one connection that wait or run, by their numbers. The zero
// value is ready to use.
type requestTable struct {
	slots      []*request          // by the slot of the call, which is faster than a map
	collisions map[uint64]*request // the requests that found their slot taken
	peak       int                 // the largest size of that map
}

// find returns the request with a number, or nil.
func (t *requestTable) find(id uint64) *request {
	if slot := int(id & slotMask); slot < len(t.slots) && t.slots[slot] != nil && t.slots[slot].id == id {
		return t.slots[slot]
	}
	if len(t.collisions) == 0 {
		return nil
	}
	return t.collisions[id]
}

// add adds a request whose number is not in the table.
func (t *requestTable) add(r *request) {
	slot := int(r.id & slotMask)
	if slot >= len(t.slots) {
		grown := make([]*request, max(slot+1, 2*len(t.slots), 16))
		copy(grown, t.slots)
		t.slots = grown
	}
	if t.slots[slot] == nil {
		t.slots[slot] = r
		return
	}
	if t.collisions == nil {
		t.collisions = map[uint64]*request{}
	}
	t.collisions[r.id] = r
	t.peak = max(t.peak, len(t.collisions))
}

// remove removes a request that was added. Only the first call has an effect.
func (t *requestTable) remove(r *request) {
	if slot := r.id & slotMask; t.slots[slot] == r {
		t.slots[slot] = nil
	} else if t.collisions[r.id] == r {
		delete(t.collisions, r.id)
		t.shrinkCollisions()
	}
}

// shrinkCollisions replaces a map that is mostly empty. A map keeps the memory of its largest size,
// and no limit counts that.
func (t *requestTable) shrinkCollisions() {
	if t.peak <= smallCollisions || len(t.collisions) >= t.peak/4 {
		return
	}
	t.collisions = maps.Collect(maps.All(t.collisions))
	t.peak = len(t.collisions)
}

// smallCollisions is the size of a map of collisions that is not worth replacing.
const smallCollisions = 64

func (t *requestTable) contexts() (contexts []*requestContext) {
	for _, r := range t.slots {
		if r != nil {
			contexts = append(contexts, r.ctx)
		}
	}
	for _, r := range t.collisions {
		contexts = append(contexts, r.ctx)
	}
	return contexts
}

// maxEarlyCancels is enough for 8 MiB of large requests in the buffers of the sockets.
const maxEarlyCancels = 256

// earlyCancels has the numbers of the last cancels on the small stream that found no request,
// oldest first. Each has overtaken a large request, or belongs to one that has ended. A forgotten
// cancel only takes effect later, because the caller repeats it behind the request.
type earlyCancels []uint64

func (e *earlyCancels) add(id uint64) {
	if len(*e) == maxEarlyCancels {
		*e = slices.Delete(*e, 0, 1)
	}
	*e = append(*e, id)
}

// haveOvertaken reports whether the cancel of a request has arrived before it.
func (e *earlyCancels) haveOvertaken(r *request) bool {
	return len(r.body) > maxSmall && slices.Contains(*e, r.id)
}
