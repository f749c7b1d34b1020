// Package table compares raft/table with embedded etcd 3.7, which is called through its in-process client.
// Each has three members in one process, on loopback and on disk, with default settings and without TLS.
// The column "by-hand" is the plainest map on a server, whose watch sends only the newest value. One
// implementation runs at a time, and its members serve all rows of one benchmark.
//
// The calls go to the members in turn, and use 1,000 keys. Reads are linearizable, except in GetLocal. Plain
// values have 100 bytes. JSON values are a struct of about 200 bytes, which the callers of etcd and of the plain
// map encode themselves. A run for a rate lasts 0.6 s. Processor time is that of all three members.
//
// Another benchmark shows how the cost of each call grows from 100 rows to a million, on one node:
//
//	go test ./raft/table -run '^$' -bench Rows
package table

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/bench/internal/processor"
)

const keys = 1000

var (
	plainValue = strings.Repeat("v", 100)
	someOrder  = order{"order-000123", "customer-04567", "open", time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC), []item{{"pear", 2, 150}, {"apple", 12, 90}}, 0}
)

type order struct {
	ID       string    `json:"id"`
	Customer string    `json:"customer"`
	State    string    `json:"state"`
	Created  time.Time `json:"created"`
	Items    []item    `json:"items"`
	Changes  int       `json:"changes"`
}

type item struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
	Cents int    `json:"cents"`
}

// A store has plain values.
type store interface {
	put(ctx context.Context, key, value string) error
	get(ctx context.Context, key string) (string, error)
	// getLocal asks no other member.
	getLocal(ctx context.Context, key string) (string, error)
	// scan returns the values of the keys with a prefix, in the order of the keys.
	scan(ctx context.Context, prefix string) ([]string, error)
	// update reads, and writes if the key has not changed. It repeats that until it succeeds.
	update(ctx context.Context, key string, f func(string) string) error
	// watch calls ready when it is established, and seen for each new value.
	watch(ctx context.Context, key string, ready, seen func())
}

// A member is one of three. The leader comes first.
type member interface {
	store
	// transact is update as a general transaction. It differs only for the table.
	transact(ctx context.Context, key string, f func(string) string) error
	putOrder(ctx context.Context, key string, o order) error
	getOrder(ctx context.Context, key string) (order, error)
	updateOrder(ctx context.Context, key string, f func(*order)) error
}

// withJSON does what the user of a store of plain values writes by hand.
type withJSON struct{ store }

func (m withJSON) transact(ctx context.Context, key string, f func(string) string) error {
	return m.update(ctx, key, f)
}

func (m withJSON) putOrder(ctx context.Context, key string, o order) error {
	data, err := json.Marshal(o)
	if err != nil {
		return err
	}
	return m.put(ctx, key, string(data))
}

func (m withJSON) getOrder(ctx context.Context, key string) (o order, err error) {
	text, err := m.get(ctx, key)
	if err == nil {
		err = json.Unmarshal([]byte(text), &o)
	}
	return o, err
}

func (m withJSON) updateOrder(ctx context.Context, key string, f func(*order)) error {
	var errDecode, errEncode error
	err := m.update(ctx, key, func(old string) string {
		var o order
		var data []byte
		errDecode = json.Unmarshal([]byte(old), &o)
		f(&o)
		data, errEncode = json.Marshal(o)
		return string(data)
	})
	return errors.Join(err, errDecode, errEncode)
}

func keyOf(n int) string { return fmt.Sprintf("key/%04d", n%keys) }

// A row is one line of a table of results.
type row struct {
	name string
	run  func(b *testing.B, members []member)
}

// compare runs the rows with new members of each implementation. The rows share them, because a start takes
// much longer than a run.
func compare(b *testing.B, rows ...row) {
	for _, impl := range []struct {
		name  string
		start func(testing.TB) []member
	}{{"parley", startTables}, {"etcd", startEtcd}, {"by-hand/without=order, expiry and history", startByHand}} {
		var members []member
		shared := &lifetime{table: b}
		for _, r := range rows {
			b.Run(r.name+"/impl="+impl.name, func(b *testing.B) {
				if shared.TB = b; members == nil {
					members = impl.start(shared)
				}
				r.run(b, members)
			})
		}
		for _, cleanup := range slices.Backward(shared.cleanups) {
			cleanup()
		}
	}
}

// A lifetime lets members outlast the row that has started them.
type lifetime struct {
	testing.TB // the row
	table      *testing.B
	cleanups   []func()
}

func (l *lifetime) TempDir() string  { return l.table.TempDir() }
func (l *lifetime) Cleanup(f func()) { l.cleanups = append(l.cleanups, f) }

// measure lets each caller repeat a call, and returns how many calls there were.
func measure(b *testing.B, callers int, call func(caller, i int) error) int {
	length := 600 * time.Millisecond
	if testing.Short() {
		length /= 100
	}
	runtime.GC() // of earlier runs
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	times, used := make([][]time.Duration, callers), processor.Time(b)
	for b.Loop() {
		var running errgroup.Group
		end := time.Now().Add(length)
		for c := range callers {
			running.Go(func() (err error) {
				for more := true; more && err == nil; more = time.Now().Before(end) {
					began := time.Now()
					err = call(c, len(times[c]))
					times[c] = append(times[c], time.Since(began))
				}
				return err
			})
		}
		require.NoError(b, running.Wait())
	}
	used = processor.Time(b) - used
	runtime.ReadMemStats(&after)
	all := slices.Sorted(slices.Values(slices.Concat(times...)))
	n := float64(len(all))
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(n/b.Elapsed().Seconds(), "op/s")
	b.ReportMetric(float64(used.Microseconds())/n, "cpu-µs/op")
	b.ReportMetric(float64(all[len(all)*99/100].Microseconds()), "p99-µs")
	b.ReportMetric(float64(after.Mallocs-before.Mallocs)/n, "allocations")
	return len(all)
}

// A call gets the number of its caller, and a number that runs through all keys.
type call func(ctx context.Context, m member, caller, n int) error

func putPlain(ctx context.Context, m member, _, n int) error { return m.put(ctx, keyOf(n), plainValue) }

func putJSON(ctx context.Context, m member, _, n int) error {
	return m.putOrder(ctx, keyOf(n), someOrder)
}

// fill puts all keys.
func fill(b *testing.B, members []member, put call) {
	var filling errgroup.Group
	for n := range keys {
		filling.Go(func() error { return put(b.Context(), members[n%3], 0, n) })
	}
	require.NoError(b, filling.Wait())
}

// compareCalls measures a call for plain values and one for JSON, on members that have all keys.
func compareCalls(b *testing.B, plain, encoded call) {
	var rows []row
	for _, kind := range []struct {
		name       string
		fill, call call
	}{{"plain", putPlain, plain}, {"JSON", putJSON, encoded}} {
		for _, callers := range []int{1, 64} {
			rows = append(rows, row{fmt.Sprintf("values=%s/callers=%d", kind.name, callers), func(b *testing.B, members []member) {
				fill(b, members, kind.fill)
				measure(b, callers, func(c, i int) error { return kind.call(b.Context(), members[(c+i)%3], c, c+64*i) })
			}})
		}
	}
	compare(b, rows...)
}

func BenchmarkPut(b *testing.B) { compareCalls(b, putPlain, putJSON) }

func BenchmarkGet(b *testing.B) {
	compareCalls(b, func(ctx context.Context, m member, _, n int) error {
		got, err := m.get(ctx, keyOf(n))
		if err == nil && got != plainValue {
			err = fmt.Errorf("got %q", got)
		}
		return err
	}, func(ctx context.Context, m member, _, n int) error {
		got, err := m.getOrder(ctx, keyOf(n))
		if err == nil && len(got.Items) != len(someOrder.Items) {
			err = fmt.Errorf("got %v", got)
		}
		return err
	})
}

// BenchmarkGetLocal reads plain values on one goroutine from a follower, which asks no other member. That is
// Table.Local for raft/table, and a serializable read for etcd. The plain map returns its string without a copy.
func BenchmarkGetLocal(b *testing.B) {
	compare(b, row{"values=plain", func(b *testing.B, members []member) {
		fill(b, members, putPlain)
		_, err := members[1].get(b.Context(), keyOf(0)) // the follower catches up
		require.NoError(b, err)
		var all [keys]string
		for n := range all {
			all[n] = keyOf(n)
		}
		for n, ctx := 0, b.Context(); b.Loop(); n++ {
			if got, err := members[1].getLocal(ctx, all[n%keys]); err != nil || got != plainValue {
				b.Fatal(got, err)
			}
		}
	}})
}

// BenchmarkScan reads the 100 plain values whose keys have a prefix. The plain map sorts those keys for each call.
func BenchmarkScan(b *testing.B) {
	compare(b, row{"rows=100/callers=64", func(b *testing.B, members []member) {
		fill(b, members, putPlain)
		measure(b, 64, func(c, i int) error {
			got, err := members[(c+i)%3].scan(b.Context(), fmt.Sprint("key/0", (c+i)%10))
			if err == nil && len(got) != 100 {
				err = fmt.Errorf("got %d values", len(got))
			}
			return err
		})
	}})
}

// BenchmarkUpdate lets each caller read a key of its own, and write it if it has not changed.
func BenchmarkUpdate(b *testing.B) {
	compareCalls(b, func(ctx context.Context, m member, caller, _ int) error {
		return m.update(ctx, keyOf(caller), func(string) string { return plainValue })
	}, func(ctx context.Context, m member, caller, _ int) error {
		return m.updateOrder(ctx, keyOf(caller), func(o *order) { o.Changes++ })
	})
}

// BenchmarkMix lets each caller make nine reads for each update of a key of its own.
func BenchmarkMix(b *testing.B) {
	compare(b, row{"values=JSON/callers=64", func(b *testing.B, members []member) {
		fill(b, members, putJSON)
		measure(b, 64, func(c, i int) error {
			m := members[(c+i)%3]
			if (c+i)%10 == 0 {
				return m.updateOrder(b.Context(), keyOf(c), func(o *order) { o.Changes++ })
			}
			_, err := m.getOrder(b.Context(), keyOf(c+64*i))
			return err
		})
	}})
}

// BenchmarkHotKey lets all callers increment one key. The two calls differ only for raft/table.
func BenchmarkHotKey(b *testing.B) {
	increment := func(old string) string {
		n, _ := strconv.Atoi(old) // the count at the end finds an error
		return strconv.Itoa(n + 1)
	}
	rowOf := func(name string, callers int, update func(member, context.Context, string, func(string) string) error) row {
		return row{fmt.Sprintf("call=%s/callers=%d", name, callers), func(b *testing.B, members []member) {
			require.NoError(b, members[0].put(b.Context(), "hot", "0"))
			n := measure(b, callers, func(c, _ int) error { return update(members[c%3], b.Context(), "hot", increment) })
			got, err := members[1].get(b.Context(), "hot")
			require.NoError(b, err)
			require.Equal(b, strconv.Itoa(n), got)
		}}
	}
	compare(b, rowOf("Atomically", 16, member.transact), rowOf("Update", 64, member.update))
}

// BenchmarkWatch measures from the call of a put on the leader until the last watcher on a follower has the value.
func BenchmarkWatch(b *testing.B) {
	var rows []row
	for _, watchers := range []int{1, 1000} {
		rows = append(rows, row{fmt.Sprint("watchers=", watchers), func(b *testing.B, members []member) {
			key := fmt.Sprint("watched/", time.Now().UnixNano()) // no earlier run has written it
			ctx, stop := context.WithTimeout(b.Context(), time.Minute)
			var ready, running sync.WaitGroup
			defer running.Wait()
			defer stop()
			var count atomic.Int64
			allHaveSeen := make(chan struct{}, 1)
			ready.Add(watchers)
			for range watchers {
				running.Go(func() {
					members[1].watch(ctx, key, sync.OnceFunc(ready.Done), func() {
						if count.Add(1)%int64(watchers) == 0 {
							allHaveSeen <- struct{}{}
						}
					})
				})
			}
			ready.Wait()
			var puts errgroup.Group
			measure(b, 1, func(_, i int) error {
				puts.Go(func() error { return members[0].put(ctx, key, fmt.Sprint(i, plainValue)) })
				select {
				case <-allHaveSeen:
					return nil
				case <-ctx.Done():
					return errors.Join(ctx.Err(), puts.Wait())
				}
			})
			require.NoError(b, puts.Wait())
		}})
	}
	compare(b, rows...)
}
