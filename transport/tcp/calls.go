package tcp

import (
	"fmt"
	"sync"

	"github.com/parley-go/parley/transport"
)

// The number of a call has the index of its slot in the lower bits. The upper bits count
// how often the slot was used, so that no number is used twice on a connection. A late
// response therefore never reaches another call. The highest bit is smallResponseMark.
//
// A slot is free as soon as its caller gives up, although the request may be on its way or run.
const (
	slotBits = 20
	slotMask = 1<<slotBits - 1
	// lastUse is the highest count. Its slot is not used again.
	lastUse = 1<<(63-slotBits) - 1
)

// A pendingCall is a call that waits for its response.
type pendingCall struct {
	done     chan struct{} // 1 slot; receives when the fields below are set
	status   status
	response []byte
	err      error // of the connection, if there is no response
}

// A callTable has the pending calls of one connection.
type callTable struct {
	limit int

	mu     sync.Mutex
	slots  []callSlot
	free   []uint32 // indexes of slots
	count  int      // of pending calls
	closed bool
}

type callSlot struct {
	id   uint64       // of the last call
	call *pendingCall // nil if the slot is free
}

// add returns a number for the call. If the table is full, the error is ErrOverflow.
func (t *callTable) add(call *pendingCall) (id uint64, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return 0, errConnClosed
	}
	if t.count >= t.limit {
		return 0, fmt.Errorf("%w: %d calls are in flight, the limit of MaxCalls", transport.ErrOverflow, t.count)
	}
	if len(t.free) == 0 {
		t.free = append(t.free, uint32(len(t.slots)))
		t.slots = append(t.slots, callSlot{id: uint64(len(t.slots))})
	}
	last := len(t.free) - 1
	s := &t.slots[t.free[last]]
	t.free = t.free[:last]
	s.id += 1 << slotBits
	s.call = call
	t.count++
	return s.id, nil
}

// remove returns the call with a number and frees its slot. It returns nil if the call has
// been removed before.
func (t *callTable) remove(id uint64) *pendingCall {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.removeLocked(id)
}

// removeLocked is remove for a caller that holds mu.
func (t *callTable) removeLocked(id uint64) *pendingCall {
	id &^= smallResponseMark
	i := id & slotMask
	if i >= uint64(len(t.slots)) || t.slots[i].id != id || t.slots[i].call == nil {
		return nil
	}
	call := t.slots[i].call
	t.slots[i].call = nil
	t.count--
	if id>>slotBits < lastUse {
		t.free = append(t.free, uint32(i))
	}
	return call
}

func (t *callTable) size() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count
}

// close ends all pending calls with err and accepts no more.
func (t *callTable) close(err error) {
	t.mu.Lock()
	slots := t.slots
	t.slots, t.free, t.count, t.closed = nil, nil, 0, true
	t.mu.Unlock()
	for _, s := range slots {
		if s.call != nil {
			s.call.err = err
			s.call.done <- struct{}{}
		}
	}
}
