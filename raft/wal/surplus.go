package wal

import (
	"cmp"
	"math"
	"path/filepath"
	"runtime"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/segment"
)

const (
	// maxSurplus is enough for the files that a snapshot usually frees with the default settings.
	maxSurplus = 48 << 20
	// surplusLifetime is how long a file waits for its next use.
	surplusLifetime = 2 * time.Second
	// ampleSpace is the free space below which a Log keeps no surplus. Writes would need 4 GiB a
	// second to use it up within surplusLifetime.
	ampleSpace = 8 << 30
)

// A surplus has the files that Compact has freed beyond the spares of the segment.Writer. Deleting
// them would stop the log, and a busy log would soon have to create them again. So the log uses them
// when it has no spare left, and a timer deletes the others. After that, the log takes the same space
// as if Compact had deleted them all.
//
// Callers hold Log.mu. Only the timers do not.
type surplus struct {
	fs       *disk.Watched
	dir      string
	fileSize int64
	measure  func(dir string) (disk.Space, error) // nil: the log keeps no surplus

	deleting sync.Mutex // held while files are deleted, and taken before mu

	mu      sync.Mutex
	numbers []uint64 // that the files had as segments, from the oldest to the newest
	stuck   bool     // from a failed deletion until all files are deleted
}

func newSurplus(fs *disk.Watched, dir string, config Config) *surplus {
	s := &surplus{fs: fs, dir: dir, fileSize: config.SegmentSize}
	// A simulated disk deletes in no time. On Windows, a virus scanner that holds a renamed file would
	// fail its reuse.
	if !machine.Simulated(config.Machine) && runtime.GOOS != "windows" {
		s.measure = disk.SpaceOf
	}
	return s
}

// surplusName returns the name of a spare with a number above that of any segment. All releases
// delete such a file when they open the directory, so a crash leaves no surplus behind.
func surplusName(number uint64) string { return segment.SpareName(number | 1<<63) }

// isAllowed reports whether the disk has ample room, and the files can be deleted again.
func (s *surplus) isAllowed() bool {
	if s.measure == nil {
		return false
	}
	space, err := s.fs.Space(s.measure)
	s.mu.Lock()
	defer s.mu.Unlock()
	return err == nil && space.Free >= ampleSpace && !s.stuck
}

// fits reports whether a segment can be added.
func (s *surplus) fits(old segmentInfo) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return old.size == s.fileSize && int64(len(s.numbers)) < maxSurplus/s.fileSize
}

// add takes the file of a segment. Call expireLater, and sync the directory before the next take.
func (s *surplus) add(number uint64) error {
	err := s.fs.Rename(filepath.Join(s.dir, segment.Name(number)), filepath.Join(s.dir, surplusName(number)))
	if disk.WasMissing(err) {
		return nil
	}
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.numbers = append(s.numbers, number)
	return nil
}

// expireLater has the present files deleted after surplusLifetime.
func (s *surplus) expireLater() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.numbers) == 0 {
		return
	}
	newest := s.numbers[len(s.numbers)-1]
	time.AfterFunc(surplusLifetime, func() {
		_ = s.deleteUpTo(newest) // the next Compact tries again, and returns the error
	})
}

// take gives up the oldest file. It does not wait for a deletion. After a failed one it gives up none,
// because a file that cannot be renamed either would fail the log.
func (s *surplus) take() (name string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stuck {
		return "", false
	}
	number, ok := s.pop(math.MaxUint64)
	return surplusName(number), ok
}

// pop removes the oldest number, unless it is above newest. The caller holds mu.
func (s *surplus) pop(newest uint64) (number uint64, ok bool) {
	if len(s.numbers) == 0 || s.numbers[0] > newest {
		return 0, false
	}
	number = s.numbers[0]
	s.numbers = s.numbers[1:]
	return number, true
}

// deleteAll also waits for a timer that is deleting a file.
func (s *surplus) deleteAll() error { return s.deleteUpTo(math.MaxUint64) }

// deleteUpTo deletes the files up to a number. It stops at the first error. It then keeps all numbers,
// so that the next call repeats the work.
func (s *surplus) deleteUpTo(newest uint64) error {
	s.deleting.Lock()
	defer s.deleting.Unlock()
	var taken []uint64
	var failure error
	for failure == nil {
		s.mu.Lock()
		number, ok := s.pop(newest)
		s.mu.Unlock()
		if !ok {
			break
		}
		taken = append(taken, number)
		if err := s.fs.Remove(filepath.Join(s.dir, surplusName(number))); !disk.WasMissing(err) {
			failure = err
		}
	}
	if len(taken) == 0 {
		return nil
	}
	failure = cmp.Or(failure, s.fs.SyncDir(s.dir)) // a file system may hold the space until then
	s.mu.Lock()
	defer s.mu.Unlock()
	if failure != nil {
		s.numbers = append(taken, s.numbers...)
	}
	s.stuck = (s.stuck || failure != nil) && len(s.numbers) > 0
	return failure
}

// close deletes the files. Afterwards no timer touches the directory, which another Log may open.
func (s *surplus) close() {
	_ = s.deleteAll() // the next Open deletes what is left
	s.deleting.Lock()
	defer s.deleting.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.numbers = nil
}
