package table_test

import (
	"bytes"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/mem"
)

// A purchase has about 200 bytes of JSON.
type purchase struct {
	ID       string         `json:"id"`
	Customer string         `json:"customer"`
	State    string         `json:"state"`
	Created  time.Time      `json:"created"`
	Items    []purchaseItem `json:"items"`
	Changes  int            `json:"changes"`
}

type purchaseItem struct {
	Name  string `json:"name"`
	Count int    `json:"count"`
	Cents int    `json:"cents"`
}

var somePurchase = purchase{"order-000123", "customer-04567", "open", time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC), []purchaseItem{{"pear", 2, 150}, {"apple", 12, 90}}, 0}

// A filled is the only node of a group, with its log in memory, and one table.
type filled struct {
	table.Table[purchase]
	db   *table.DB
	rows int
}

// key visits all rows in a scattered order, so that the processor's cache does not hold the next one. All keys
// have the same length.
func (f filled) key(n int) string { return strconv.Itoa(10_000_000 + n%f.rows*611%f.rows) }

func startFilled(b *testing.B, rows int) filled {
	transport, err := mem.NewNetwork().Join("a")
	require.NoError(b, err)
	b.Cleanup(func() { _ = transport.Close() })
	db := table.New(table.Config{MaxBytes: 4 << 30})
	node, err := raft.Start(raft.Config{
		Transport: transport, Storage: raft.NewMemoryStorage(), StateMachine: db.StateMachine(), Voters: []string{"a"},
		Logger: slog.New(slog.DiscardHandler),
	})
	require.NoError(b, err)
	b.Cleanup(func() { _ = node.Close() })
	f := filled{table.Of[purchase](db, "purchases"), db, rows}
	const batch = 1000
	for first := 0; first < rows; first += batch {
		require.NoError(b, db.Atomically(b.Context(), func(tx *table.Tx) (err error) {
			for n := first; n < min(first+batch, rows) && err == nil; n++ {
				err = f.In(tx).Put(f.key(n), somePurchase)
			}
			return err
		}))
	}
	return f
}

// BenchmarkRows shows how the cost of a call grows with the table, for one caller and without a network or a disk.
// The calls that read all rows also report their time for one row.
func BenchmarkRows(b *testing.B) {
	sizes := []int{100, 10_000, 100_000, 1_000_000}
	if testing.Short() {
		sizes = sizes[:1]
	}
	for _, rows := range sizes {
		b.Run(fmt.Sprint("rows=", rows), func(b *testing.B) {
			f := startFilled(b, rows)
			for _, c := range []struct {
				name    string
				measure func(filled, *testing.B)
			}{
				{"Get", filled.get},
				{"LocalGet", filled.localGet},
				{"Count", filled.count},
				{"ScanPage", filled.scanPage},
				{"ScanAll", filled.scanAll},
				{"WatchState", filled.watchState},
				{"export", filled.export},
				{"Put", filled.put},
				{"Update", filled.update},
				{"DeleteAndPut", filled.deleteAndPut},
				{"PutAndWatch", filled.putAndWatch},
				{"RetryStore", filled.retryStore},
			} {
				b.Run("call="+c.name, func(b *testing.B) {
					b.ReportAllocs()
					runtime.GC()
					c.measure(f, b)
				})
			}
		})
	}
}

// BenchmarkMix lets 64 callers make nine Gets for each Update, on one node without a network or a disk. While the
// function of any transaction runs, other calls may have to look at their stack. In the second case, one never ends.
func BenchmarkMix(b *testing.B) {
	f := startFilled(b, 1000)
	b.Run("functions=short", f.mix)
	b.Run("functions=endless", func(b *testing.B) {
		finish := make(chan struct{})
		var endless errgroup.Group
		endless.Go(func() error {
			return f.db.Atomically(b.Context(), func(*table.Tx) error { <-finish; return nil })
		})
		f.mix(b)
		close(finish)
		require.NoError(b, endless.Wait())
	})
}

func (f filled) mix(b *testing.B) {
	const callers = 64
	b.ReportAllocs()
	var running errgroup.Group
	for caller := range callers {
		running.Go(func() (err error) {
			for n := caller; n < b.N && err == nil; n += callers {
				if n/callers%10 == caller%10 {
					_, err = f.Update(b.Context(), f.key(n), func(p *purchase, _ bool) error { p.Changes++; return nil })
				} else {
					_, err = f.Get(b.Context(), f.key(n))
				}
			}
			return err
		})
	}
	require.NoError(b, running.Wait())
}

// eachKey measures a call that gets another key each time.
func (f filled) eachKey(b *testing.B, call func(key string) error) {
	for n := 0; b.Loop(); n++ {
		if err := call(f.key(n)); err != nil {
			b.Fatal(err)
		}
	}
}

// allRows measures a call that returns how many rows it has read.
func (f filled) allRows(b *testing.B, call func() int) {
	for b.Loop() {
		require.Equal(b, f.rows, call())
	}
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(f.rows), "ns/row")
}

func (f filled) get(b *testing.B) {
	f.eachKey(b, func(key string) error { _, err := f.Get(b.Context(), key); return err })
}

func (f filled) localGet(b *testing.B) {
	f.eachKey(b, func(key string) error { _, err := f.Local().Get(b.Context(), key); return err })
}

// count leaves out the last two digits, so it counts 100 rows.
func (f filled) count(b *testing.B) {
	f.eachKey(b, func(key string) error { _, err := f.Count(b.Context(), key[:len(key)-2]); return err })
}

// scanPage reads the same 100 rows as count.
func (f filled) scanPage(b *testing.B) {
	f.eachKey(b, func(key string) error {
		if n := f.scan(b, key[:len(key)-2]); n != 100 {
			return fmt.Errorf("the page has %d rows", n)
		}
		return nil
	})
}

func (f filled) scanAll(b *testing.B) { f.allRows(b, func() int { return f.scan(b, "") }) }

func (f filled) scan(b *testing.B, prefix string) (rows int) {
	for _, err := range f.Scan(b.Context(), prefix, "") {
		if rows++; err != nil {
			b.Fatal(err)
		}
	}
	return rows
}

func (f filled) watchState(b *testing.B) {
	f.allRows(b, func() int {
		for e, err := range f.Watch(b.Context(), "", "") {
			require.NoError(b, err)
			return len(e.State)
		}
		return 0
	})
}

// export sends the request of "parley table export" over loopback.
func (f filled) export(b *testing.B) {
	handler, err := admin.New(admin.Config{Authorize: admin.Loopback, Logger: slog.New(slog.DiscardHandler)}, admin.Tables("db", f.db))
	require.NoError(b, err)
	s := httptest.NewServer(handler)
	defer s.Close()
	f.allRows(b, func() int {
		response, err := s.Client().Post(s.URL+"/"+adminapi.PathExportRows, "application/json", strings.NewReader(`{"table":"purchases"}`))
		require.NoError(b, err)
		defer response.Body.Close()
		require.Equal(b, http.StatusOK, response.StatusCode)
		var lines lineCounter
		_, err = io.Copy(&lines, response.Body)
		require.NoError(b, err)
		return int(lines)
	})
}

type lineCounter int

func (c *lineCounter) Write(p []byte) (int, error) {
	*c += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

func (f filled) put(b *testing.B) {
	f.eachKey(b, func(key string) error { return f.Put(b.Context(), key, somePurchase) })
}

func (f filled) update(b *testing.B) {
	f.eachKey(b, func(key string) error {
		_, err := f.Update(b.Context(), key, func(p *purchase, _ bool) error { p.Changes++; return nil })
		return err
	})
}

func (f filled) deleteAndPut(b *testing.B) {
	f.eachKey(b, func(key string) error {
		if err := f.Delete(b.Context(), key); err != nil {
			return err
		}
		return f.Put(b.Context(), key, somePurchase)
	})
}

// putAndWatch waits after each Put until a watcher of the whole table has the change.
func (f filled) putAndWatch(b *testing.B) {
	next, stop := iter.Pull2(f.Watch(b.Context(), "", ""))
	defer stop()
	_, err, _ := next()
	require.NoError(b, err)
	f.eachKey(b, func(key string) error {
		err := f.Put(b.Context(), key, somePurchase)
		for e := (table.Event[purchase]{}); err == nil && len(e.Changes) == 0; {
			e, err, _ = next()
		}
		return err
	})
}

// retryStore makes the two calls of a request with a new idempotency key. The keys stay, so it comes last.
func (f filled) retryStore(b *testing.B) {
	store, claim, response := f.db.RetryStore("requests"), []byte("claim"), bytes.Repeat([]byte("r"), 200)
	for n, run := 0, time.Now().UnixNano(); b.Loop(); n++ {
		key := fmt.Sprint(run, n)
		if current, err := store.Claim(b.Context(), key, claim, time.Minute); current != nil || err != nil {
			b.Fatal(current, err)
		}
		if replaced, err := store.Replace(b.Context(), key, claim, response, time.Hour); !replaced || err != nil {
			b.Fatal(replaced, err)
		}
	}
}
