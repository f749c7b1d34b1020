package crdt

import "github.com/parley-go/parley/vclock"

// Release 1 encoded counters in other layouts under the same format number. They are only read.
//
//   - A GCounter or PNCounter ends before the list of combined replicas.
//   - The parts of a BoundedCounter have no ID.
//   - In an ORMap, a dot does not hold one change. It holds an encoded counter with all that the
//     replica of the dot has counted under the key.

// release1ID is the ID of the parts of a BoundedCounter that were saved without one. It is the
// same on all replicas, so their states still merge.
const release1ID = 1

// isRelease1Count reports whether the value of a dot is a counter with at most one part, and not
// a countChange. No countChange begins like that: one that counts both up and down is combined, so
// its third number is not 0, and it ends after that number.
func isRelease1Count(data []byte) bool {
	if len(data) < 3 || data[0] != format || data[1] != kindGCounter && data[1] != kindPNCounter {
		return false
	}
	return data[2] == 0 || data[2] == 1 && len(data) > 3
}

// decodeRelease1Count returns a change that includes all earlier ones of its replica.
func decodeRelease1Count(r *reader, dot vclock.Dot, data []byte) countChange {
	var counter counts
	if err := counter.unmarshalBinary(data, data[1]); err != nil {
		r.fail(err)
	}
	up, down := counter.totals()
	return countChange{up: up.low, down: down.low, combinedSpan: dot.Counter}
}
