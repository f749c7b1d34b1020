package crdt

import (
	"encoding/binary"

	"github.com/parley-go/parley/vclock"
)

// Release 1 encoded counters in other layouts under the same format number. They are only read.
//
//   - A GCounter or PNCounter ends before the list of combined replicas.
//   - The parts of a BoundedCounter have no ID.
//   - In an ORMap, a dot does not hold one change. It holds an encoded counter with all that the
//     replica of the dot has counted or merged under the key.

// firstLayoutID is the ID of the parts of a BoundedCounter that were saved without one. It is the
// same on all replicas, so their states still merge.
const firstLayoutID = 1

// isFirstLayoutCount reports whether the value of a dot is a counter, and not a countChange. No
// countChange begins like that: one that counts both up and down is combined, so its third number
// is not 0, and it ends after that number.
func isFirstLayoutCount(data []byte) bool {
	if len(data) < 3 || data[0] != format || data[1] != kindGCounter && data[1] != kindPNCounter {
		return false
	}
	parts, size := binary.Uvarint(data[2:])
	return size > 0 && (parts == 0 || len(data) > 2+size)
}

func decodeFirstLayoutCount(r *reader, data []byte) []count {
	var counter counts
	if err := counter.unmarshalBinary(data, data[1]); err != nil {
		r.fail(err)
	}
	return counter.parts
}

// addFirstLayoutCounts adds the counters of dots to their changes.
//
// After a Merge inside the map, the count of a replica can be under several dots, and only the
// highest one counts. So a dot gets the count of its own replica, and of the other counts what
// exceeds those that were added before.
func (s *dotCounts) addFirstLayoutCounts(counters map[vclock.Dot][]count) {
	added := map[string]count{}
	for _, own := range []bool{true, false} {
		for i, v := range s.list {
			change := &s.list[i].value
			for _, part := range counters[v.dot] {
				if (part.replica == v.dot.Node) != own {
					continue
				}
				before := added[part.replica]
				highest := count{up: max(before.up, part.up), down: max(before.down, part.down)}
				change.up = addSaturating(change.up, highest.up-before.up)
				change.down = addSaturating(change.down, highest.down-before.down)
				added[part.replica] = highest
			}
		}
	}
}
