package pebble

import (
	"encoding/binary"
	"fmt"
	"sync"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/quorum/internal/hashtree"
	"github.com/parley-go/parley/ring"
)

// A bucket is the hashes with the same first 16 bits.
const (
	bucketShift = 48
	bucketMask  = 1<<bucketShift - 1
	buckets     = 1 << (64 - bucketShift)
	groupSize   = 256 // buckets

	maxSplits = 1 << 16
)

func bucketOf(hash uint64) uint16 { return uint16(hash >> bucketShift) }

// sums is the part of the index that is always in memory. It is safe for concurrent use.
type sums struct {
	mu       sync.RWMutex
	totals   hashtree.Totals
	byBucket [buckets]uint64
	byGroup  [buckets / groupSize]uint64
	used     [buckets]bool    // the bucket has or had a record
	splits   map[uint64]split // by hash
}

// A split has the sums of the two parts of a bucket that the ring divides. It is valid while they
// add up to the sum of the bucket, so that idle nodes compare their keys without using the disk.
type split struct{ below, rest uint64 }

// loadSums reads the sums when the directory is opened.
func (s *Storage) loadSums() error {
	err := readValue(s.db, []byte{totalsTag}, func(value []byte) (err error) {
		s.sums.totals, err = decodeTotals(value)
		return err
	})
	if err != nil {
		return err
	}
	return ascendValues(s.db, []byte{bucketTag}, []byte{bucketTag + 1}, func(key, value []byte) (bool, error) {
		if len(key) != 3 || len(value) != 8 {
			return false, fmt.Errorf("%w: sum %q of the index", quorum.ErrCorrupt, key)
		}
		s.sums.set(binary.BigEndian.Uint16(key[1:]), binary.BigEndian.Uint64(value))
		return true, nil
	})
}

func (s *sums) set(bucket uint16, sum uint64) {
	s.byGroup[bucket/groupSize] += sum - s.byBucket[bucket]
	s.byBucket[bucket], s.used[bucket] = sum, true
}

// mayHave reports false for most keys that a new node copies, and so saves searching for them.
func (s *sums) mayHave(key string) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.used[bucketOf(ring.Hash(key))]
}

func (s *sums) update(changed map[uint16]uint64, totals hashtree.Totals) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.totals = totals
	for bucket, sum := range changed {
		s.set(bucket, sum)
	}
}

func (s *sums) getTotals() hashtree.Totals {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.totals
}

func (s *sums) ofBucket(bucket uint16) uint64 { return s.ofBuckets(int(bucket), int(bucket)+1) }

// ofBuckets returns the sum of the buckets from first to below end.
func (s *sums) ofBuckets(first, end int) (sum uint64) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for first < end {
		if first%groupSize == 0 && first+groupSize <= end {
			sum, first = sum+s.byGroup[first/groupSize], first+groupSize
		} else {
			sum, first = sum+s.byBucket[first], first+1
		}
	}
	return sum
}

func (s *sums) getSplit(hash uint64) (_ split, valid bool) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	found, ok := s.splits[hash]
	return found, ok && found.below+found.rest == s.byBucket[bucketOf(hash)]
}

func (s *sums) setSplit(hash uint64, parts split) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.splits == nil || len(s.splits) >= maxSplits { // forgets those of earlier epochs
		s.splits = map[uint64]split{}
	}
	s.splits[hash] = parts
}
