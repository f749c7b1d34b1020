package tcp

import (
	"fmt"
	"sync/atomic"
)

const (
	// guaranteedMemory is what each peer may hold, whatever the others hold. It does not count
	// against Config.MaxMemory, so peers with little traffic never touch the shared counter.
	guaranteedMemory = 64 << 10
	// requestOverhead is what a request counts besides its bytes, for the goroutine of its handler.
	requestOverhead = 4 << 10
)

// A memoryBudget counts the bytes that a node holds for all of its peers.
type memoryBudget struct {
	limit int64 // Config.MaxMemory
	used  atomic.Int64

	responses atomic.Int64  // the part of used that is in the queues of accepted connections
	waiting   atomic.Int64  // the bytes of all backlogs, which are no part of used
	copied    atomic.Int64  // the part of waiting that is in copies
	backlogs  atomic.Int64  // the number of streams for which responses wait
	writes    atomic.Uint64 // counts the writes from buffers that are part of used
	written   chan struct{} // unbuffered; wakes one response that waits for the room of other peers
}

// A memoryAccount counts the bytes that a node holds for one peer: queued frames, large frames
// that it is reading, and requests whose handlers have not returned.
//
// A peer may hold as much as is still free. One slow peer thus gets half of the budget, and
// several still leave room for a peer that holds little. This is the dynamic threshold of
// Choudhury and Hahne for the shared buffer of a switch.
type memoryAccount struct {
	budget *memoryBudget
	used   atomic.Int64
	copied atomic.Int64 // its part of memoryBudget.copied
	member *atomic.Bool // see peer.member
}

// limit returns how much of the budget is open to this peer. A quarter is only for members.
func (a *memoryAccount) limit() int64 {
	if a.member.Load() {
		return a.budget.limit
	}
	return a.budget.limit - a.budget.limit/4
}

// free returns how much of the budget is left for this peer.
func (a *memoryAccount) free() int64 { return a.limit() - a.budget.used.Load() }

// A responsePart divides the budget, and gives what all queued responses together may take.
type responsePart int64

const (
	usualPart   responsePart = 8 // small, because responses can wait and requests cannot
	largestPart responsePart = 2 // for a response that can wait no longer
)

// fitsResponse reports whether the peer may hold another buffer of n bytes for responses. The first
// buffer of a stream has only to leave an eighth, so that no peer waits for a few slow ones.
func (a *memoryAccount) fitsResponse(n int64, part responsePart, isFirst bool) bool {
	limit := a.budget.limit / int64(part)
	if isFirst {
		limit = a.limit() - a.budget.limit/8
	}
	return a.budget.responses.Load()+n <= limit && a.fits(n)
}

// fits reports whether the peer may hold n more bytes.
func (a *memoryAccount) fits(n int64) bool {
	used := a.used.Load() + n
	return used <= guaranteedMemory || used <= a.free()
}

// reserve counts n more bytes if they fit. It adds them first, so that concurrent calls cannot
// all take the same room.
func (a *memoryAccount) reserve(n int) bool {
	used := a.add(n)
	if used <= guaranteedMemory || used <= a.free()+int64(n) {
		return true
	}
	a.release(n)
	return false
}

// reserveBeyondShare counts n more bytes if the budget has them, whatever the peer holds.
func (a *memoryAccount) reserveBeyondShare(n int) bool {
	a.add(n)
	if a.free() >= 0 {
		return true
	}
	a.release(n)
	return false
}

// reserveCopy counts n bytes for the copy of a response that waits behind queued bytes, if they fit.
// Queued and copied responses share the limit of the peer, which may hold as much as is free.
// Copies take no room from requests.
func (a *memoryAccount) reserveCopy(n, queued int64) bool {
	own := queued + a.copied.Add(n)
	free := a.limit() - a.budget.responses.Load() - a.budget.copied.Add(n)
	if own <= guaranteedMemory || own <= free+n {
		return true
	}
	a.releaseCopy(n)
	return false
}

func (a *memoryAccount) releaseCopy(n int64) {
	a.copied.Add(-n)
	a.budget.copied.Add(-n)
}

func (a *memoryAccount) release(n int) { a.add(-n) }

// add counts n more bytes without a check, and returns what the peer holds then.
func (a *memoryAccount) add(n int) int64 {
	after := a.used.Add(int64(n))
	before := after - int64(n)
	if shared := max(after, guaranteedMemory) - max(before, guaranteedMemory); shared != 0 {
		a.budget.used.Add(shared)
	}
	return after
}

// describeLimit says why something does not fit.
func (a *memoryAccount) describeLimit() string {
	return fmt.Sprintf("the peer holds %d bytes, its share of MaxMemory (%d)", a.used.Load(), a.budget.limit)
}
