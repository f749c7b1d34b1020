package ageing

import "github.com/parley-go/parley/internal/testkit/agetest"

// The approximate growth on one node, with names and keys of 25 bytes.
var (
	noGrowth agetest.Growth

	// For each replica name, and in an ORMap for each key, too.
	replicaName        = agetest.Growth{Encoded: 45, Heap: 150, RisingCost: true}
	boundedCounterName = agetest.Growth{Encoded: 60, Heap: 200, RisingCost: true}
	busyCounterInMap   = agetest.Growth{Encoded: 800, Heap: 5700}
	quietCounterInMap  = agetest.Growth{Encoded: 7, Heap: 60, RisingCost: true}
	setElementInMap    = agetest.Growth{Encoded: valueSize + 15, Heap: valueSize + 250, RisingCost: true}
	lwwEntryInMap      = agetest.Growth{Encoded: valueSize + 70, Heap: valueSize + 300, RisingCost: true}
	replicateCursor    = agetest.Growth{Heap: 60}

	removedLWWKey     = agetest.Growth{Encoded: 72, Heap: 190, RisingCost: true}
	deletedValueName  = agetest.Growth{Heap: 180}
	siblingsClockName = agetest.Growth{Encoded: 13, Heap: 15, RisingCost: true}

	// Behind a message that stays unsettled.
	retainedMessage = agetest.Growth{Disk: messageSize + 50, Heap: 2}
	retainedFile    = agetest.Growth{Disk: 4096, Heap: 400}

	// Up to a fixed limit.
	raftSession       = agetest.Growth{Heap: 200, RisingCost: true}
	raftCaller        = agetest.Growth{Heap: 1200}
	pbftSession       = agetest.Growth{Heap: 600, RisingCost: true}
	breakerKey        = agetest.Growth{Heap: 1000}
	formerCacheMember = agetest.Growth{Heap: 200}
	invalidatedKey    = agetest.Growth{Heap: 60}
)

func raftEntry(commandSize float64) agetest.Growth {
	return agetest.Growth{Heap: commandSize + 60, Disk: commandSize + 40}
}
