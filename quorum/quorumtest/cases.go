package quorumtest

import (
	"bytes"
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport"
)

// record returns a different record for each number above 0.
func record(n int) quorum.Record {
	return quorum.Record{Version: quorum.Version{Time: int64(n), Logical: 2, Node: "a", Nonce: 3}, Value: fmt.Append(nil, "value ", n)}
}

func equal(a, b quorum.Record) bool {
	return a.Version == b.Version && a.Deleted == b.Deleted && a.Expires == b.Expires && bytes.Equal(a.Value, b.Value)
}

func describe(r quorum.Record) string {
	return fmt.Sprintf("{Version: %v, Deleted: %v, Expires: %d, Value: %.40q of %d bytes}", r.Version, r.Deleted, r.Expires, r.Value, len(r.Value))
}

func isEmptyAtFirst(f *fixture) {
	f.checkGet("key")
	f.delete("key")
	f.checkWithRestart()
}

func keepsAllFields(f *fixture) {
	highest := quorum.Version{Time: 1 << 62, Logical: math.MaxUint32, Node: strings.Repeat("\xff", transport.MaxName), Nonce: math.MaxUint32}
	f.put("highest version", quorum.Record{Version: highest, Value: []byte{0, 0xff}})
	f.put("only a time, and no value", quorum.Record{Version: quorum.Version{Time: 1}})
	f.put("tombstone", quorum.Record{Version: highest, Deleted: true})
	f.put("tombstone of Siblings", quorum.Record{Version: highest, Deleted: true, Value: []byte("clock")})
	f.put("largest", quorum.Record{Version: highest, Value: bytes.Repeat([]byte("01234567"), 2<<20/8)})
	f.checkWithRestart()
}

func keepsKeysApart(f *fixture) {
	longest := strings.Repeat("\xff", quorum.MaxKey)
	f.saveState([]byte("saved state"))
	for i, key := range []string{"a", "A", "a ", "a\x00", "\x00", "\xff", "\xfe", "\u00e9", "e\u0301", "../a", "%", "'", "state", longest, longest[1:] + "a"} {
		f.put(key, record(i+1))
	}
	f.delete("a")
	f.checkGet("a")
	f.checkWithRestart()
}

func keepsExpires(f *fixture) {
	if promise, ok := f.storage.(interface{ KeepsExpires() bool }); !ok || !promise.KeepsExpires() {
		f.Skip("the Storage has no method KeepsExpires, so Store.PutUntil will fail")
	}
	for i, expires := range []int64{1, 1 << 62, 5} {
		r := record(10)
		r.Expires = expires
		f.put(strconv.Itoa(i), r)
	}
	f.put("2", record(11))
	f.checkWithRestart()
}

// A result must not refer to memory that the Storage uses again.
func resultsStayValid(f *fixture) {
	f.put("key", record(1))
	got, err := f.storage.Get("key")
	f.must("Get", err)
	results := []quorum.Record{got}
	for e, err := range f.storage.Scan() {
		f.must("Scan", err)
		results = append(results, e.Record)
	}
	for n := 2; n < 10; n++ {
		f.put("key", record(n))
		f.checkGet("key")
	}
	f.checkWithRestart()
	if i := slices.IndexFunc(results, func(r quorum.Record) bool { return !equal(r, record(1)) }); i >= 0 {
		f.Fatalf("a result has changed to %s", describe(results[i]))
	}
}

func copiesTheState(f *fixture) {
	for _, state := range [][]byte{bytes.Repeat([]byte{1}, 200<<10), {0, 1}} {
		f.saveState(state)
		clear(state)
		f.checkWithRestart()
	}
}

func scanCanStop(f *fixture) {
	f.put("a", record(1))
	f.put("b", record(2))
	for range f.storage.Scan() {
		break
	}
	f.put("a", record(3))
	f.checkWithRestart()
}

// Many databases return 1,000 or 1,024 records at a time. The writes are concurrent, so that they
// can share their syncs.
func scanHasAllPages(f *fixture) {
	const records = 1025
	for n := 1; n <= records; n++ {
		f.records[strconv.Itoa(n)] = record(n)
	}
	errs := make([]error, writers)
	var running sync.WaitGroup
	for w := range writers {
		running.Go(func() {
			for n := 1 + w; n <= records && errs[w] == nil; n += writers {
				errs[w] = f.storage.Put(strconv.Itoa(n), record(n))
			}
		})
	}
	running.Wait()
	f.must("Put", cmp.Or(errs...))
	if !f.config.Volatile { // a node scans when it starts
		f.close()
		f.open()
	}
	f.checkScan()
}

func randomOperations(f *fixture) {
	random := rand.New(rand.NewPCG(1, 2))
	for n := 1; n <= 200; n++ {
		key := strconv.Itoa(random.IntN(20))
		switch r := record(1 + random.IntN(1000)); random.IntN(8) {
		case 0:
			f.saveState(r.Value)
		case 1, 2:
			f.delete(key)
		default:
			r.Deleted = random.IntN(4) == 0
			f.put(key, r)
		}
		if f.checkGet(key); n%100 == 0 {
			f.checkWithRestart()
		}
	}
}

// Each writer writes the records 1 to lastWrite under a key of its own.
const (
	writers   = 16
	lastWrite = 25
)

// write runs the writers, and calls check again and again until they have ended. The argument of
// check has the last write of each writer that had returned before the call.
func (f *fixture) write(check func(done []int)) {
	var done [writers]atomic.Int32
	var running sync.WaitGroup
	defer running.Wait()
	s, progress := f.storage, make(chan struct{}, 1)
	for w := range writers {
		f.records[strconv.Itoa(w)] = record(lastWrite)
		running.Go(func() {
			for n := 1; n <= lastWrite; n++ {
				if err := s.Put(strconv.Itoa(w), record(n)); err != nil {
					f.Errorf("Put: %v", err)
				}
				done[w].Add(1)
				select {
				case progress <- struct{}{}:
				default:
				}
			}
		})
	}
	for counts := make([]int, writers); slices.Min(counts) < lastWrite; check(counts) {
		<-progress
		for w := range counts {
			counts[w] = int(done[w].Load())
		}
	}
}

// checkWrites checks that s has the writes that are done, or later ones.
func (f *fixture) checkWrites(s quorum.Storage, done []int) {
	f.Helper()
	for w, n := range done {
		got, err := s.Get(strconv.Itoa(w))
		f.must("Get", err)
		if t := int(got.Version.Time); t < n || t > 0 && !equal(got, record(t)) {
			f.Fatalf("Get: key \"%d\" has %s after the Put of %s has returned", w, describe(got), describe(record(n)))
		}
	}
}

func concurrentUse(f *fixture) {
	f.write(func(done []int) {
		f.checkWrites(f.storage, done)
		f.saveState(fmt.Append(nil, done))
	})
	f.checkWithRestart()
}

func powerLoss(f *fixture) {
	if f.config.LosePower == nil {
		f.Skip("Config.LosePower is not set")
	}
	afterLoss := func(check func(after *fixture)) {
		s, err := f.config.LosePower(f.storage)
		f.must("LosePower", err)
		after := *f
		after.storage = s
		defer after.close()
		check(&after)
	}
	// Each kind of write is the last one once, so that no other one syncs it.
	f.put("key", record(1))
	afterLoss((*fixture).checkAll)
	f.saveState([]byte("state"))
	afterLoss((*fixture).checkAll)
	f.delete("key")
	afterLoss((*fixture).checkAll)
	f.write(func(done []int) { afterLoss(func(after *fixture) { after.checkWrites(after.storage, done) }) })
}
