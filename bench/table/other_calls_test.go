package table

import (
	"bufio"
	"bytes"
	"fmt"
	"iter"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft/table"
)

const pageRows = 20

// BenchmarkOtherCalls times the rest of the interface of raft/table, with one caller, and one member on disk. The rows
// are JSON values under keys in a random order, and each customer has 100. A call with "per=row" handles the whole
// table, and its time is divided by the rows. The calls load, Scan and page are there for comparison.
//
// A page has 20 rows. The index is by customer and time. Its build and its drop are timed from the moment at which a
// restarted member has caught up. ServeWatch has a client on loopback, which waits for the first event, or for the
// change of a put. The export runs the command parley, and saves a file.
func BenchmarkOtherCalls(b *testing.B) {
	sizes := []int{1000, 500_000}
	if testing.Short() {
		sizes = []int{200}
	}
	command := filepath.Join(b.TempDir(), "parley")
	runGo(b, "build", "-ldflags=-w", "-o", command, "github.com/parley-go/parley/cmd/parley")
	for _, rows := range sizes {
		m := &loneMember{dir: b.TempDir(), rows: rows}
		run := func(call string, measure func(*testing.B)) {
			b.Run(fmt.Sprintf("call=%s/rows=%d/impl=parley", call, rows), func(b *testing.B) {
				if !strings.HasPrefix(call, "load") {
					m.prepare(b)
				}
				runtime.GC() // of earlier calls
				measure(b)
			})
		}
		run("load/per=row", m.timeLoad)
		run("Scan/per=row", m.timeScan)
		run("Rewrite/changes=none/per=row", func(b *testing.B) { m.timeRewrite(b, 0) })
		run("Rewrite/changes=all/per=row", func(b *testing.B) { m.timeRewrite(b, 1) })
		run("ServeWatch/event=State/per=row", m.timeState)
		run("ServeWatch/event=Changes", m.timeChange)
		run("export/per=row", func(b *testing.B) { m.timeExport(b, command) })
		run("page/of=keys", func(b *testing.B) { m.timePages(b, m.keysFrom) })
		run("reverse-page/of=keys", func(b *testing.B) { m.timePages(b, m.keysBefore) })
		run("Count/of=keys", m.timeCountOfKeys)
		run("build/per=row", func(b *testing.B) { m.timeIndexChange(b, true) })
		run("drop/per=row", func(b *testing.B) { m.timeIndexChange(b, false) })
		run("page/of=index", func(b *testing.B) { m.timeIndexPages(b, m.oldestFirst) })
		run("reverse-page/of=index", func(b *testing.B) { m.timeIndexPages(b, m.newestFirst) })
		run("Count/of=index", m.timeCountOfIndex)
		m.stop(b)
	}
}

// reportPerRow divides the time of a call that has handled all rows.
func (m *loneMember) reportPerRow(b *testing.B) {
	b.ReportMetric(float64(b.Elapsed())/float64(b.N)/float64(m.rows), "ns/op")
}

// timeAfter reports the time of work for each row. The preparation counts only toward -benchtime, so that short work
// does not lead to hundreds of restarts.
func (m *loneMember) timeAfter(b *testing.B, prepare func(), work func(*testing.B)) {
	var took time.Duration
	for b.Loop() {
		prepare()
		began := time.Now()
		work(b)
		took += time.Since(began)
	}
	b.ReportMetric(float64(took)/float64(b.N)/float64(m.rows), "ns/op")
}

func (m *loneMember) timeLoad(b *testing.B) {
	empty := func() {
		m.stop(b)
		require.NoError(b, os.RemoveAll(m.dir))
		m.start(b, false)
	}
	m.timeAfter(b, empty, m.load)
}

func countRows(b *testing.B, rows iter.Seq2[table.Row[order], error], limit int) (count int) {
	for _, err := range rows {
		if err != nil {
			b.Fatal(err)
		}
		count++
		if count == limit {
			break
		}
	}
	return count
}

func (m *loneMember) timeScan(b *testing.B) {
	for b.Loop() {
		require.Equal(b, m.rows, countRows(b, m.orders.Scan(b.Context(), "", ""), m.rows+1))
	}
	m.reportPerRow(b)
}

func (m *loneMember) timeRewrite(b *testing.B, increment int) {
	for b.Loop() {
		calls := 0
		require.NoError(b, m.orders.Rewrite(b.Context(), "", func(_ *table.Tx, row *table.Row[order]) error {
			row.Value.Changes += increment
			calls++
			return nil
		}))
		require.Equal(b, m.rows, calls)
	}
	m.reportPerRow(b)
}

// openStream returns a stream of ServeWatch, after it has read the State.
func (m *loneMember) openStream(b *testing.B) (stream *bufio.Reader, end func()) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { m.orders.ServeWatch(w, r, "") }))
	response, err := s.Client().Get(s.URL)
	require.NoError(b, err)
	stream = bufio.NewReaderSize(response.Body, 64<<10)
	require.Greater(b, skipEvent(b, stream), 150*m.rows)
	return stream, func() {
		_ = response.Body.Close() // the server notices that
		s.Close()
	}
}

// skipEvent reads up to the end of the next line with data, and returns its length.
func skipEvent(b *testing.B, stream *bufio.Reader) (length int) {
	for {
		part, err := stream.ReadSlice('\n')
		if length > 0 || bytes.HasPrefix(part, []byte("data: ")) {
			length += len(part)
		}
		switch {
		case err != nil:
			require.ErrorIs(b, err, bufio.ErrBufferFull)
		case length > 0:
			return length
		}
	}
}

func (m *loneMember) timeState(b *testing.B) {
	for b.Loop() {
		_, end := m.openStream(b)
		end()
	}
	m.reportPerRow(b)
}

func (m *loneMember) timeChange(b *testing.B) {
	stream, end := m.openStream(b)
	defer end()
	for n := 0; b.Loop(); n++ {
		require.NoError(b, m.orders.Put(b.Context(), scatteredKey(n%m.rows), m.orderOf(n%m.rows)))
		require.Greater(b, skipEvent(b, stream), 150)
	}
}

func (m *loneMember) timeExport(b *testing.B, command string) {
	handler, err := admin.New(admin.Config{Authorize: admin.Loopback, Logger: slog.New(slog.DiscardHandler)}, admin.Tables("db", m.db))
	require.NoError(b, err)
	s := httptest.NewServer(handler)
	defer s.Close()
	var file string
	for b.Loop() {
		file = filepath.Join(b.TempDir(), "orders.jsonl")
		output, err := exec.Command(command, "table", "export", "-addr", s.URL, "orders", file).CombinedOutput()
		require.NoError(b, err, "%s", output)
	}
	m.reportPerRow(b)
	lines, err := os.ReadFile(file)
	require.NoError(b, err)
	require.Equal(b, m.rows, bytes.Count(lines, []byte("\n")))
}

// middleKey returns keys from 4… to b…, so that a page fits on each side.
func middleKey(n int) string { return fmt.Sprintf("%x%s", 4+n%8, scatteredKey(n)) }

func (m *loneMember) keysFrom(n int) table.Range[order] {
	return table.Keys(m.orders, "").From(middleKey(n)).Range
}

func (m *loneMember) keysBefore(n int) table.Range[order] {
	return table.Keys(m.orders, "").Before(middleKey(n)).Reverse()
}

func (m *loneMember) oldestFirst(n int) table.Range[order] {
	return m.byCustomer.Is(m.customerOf(n)).Range
}

func (m *loneMember) newestFirst(n int) table.Range[order] { return m.oldestFirst(n).Reverse() }

func (m *loneMember) timePages(b *testing.B, page func(n int) table.Range[order]) {
	for n := 0; b.Loop(); n++ {
		if count := countRows(b, page(n).Scan(b.Context(), ""), pageRows); count != pageRows {
			b.Fatalf("the page has %d rows", count)
		}
	}
}

func (m *loneMember) timeIndexPages(b *testing.B, page func(n int) table.Range[order]) {
	m.ensureIndex(b, true)
	m.timePages(b, page)
}

// timeCountOfKeys counts a quarter to three quarters of the rows.
func (m *loneMember) timeCountOfKeys(b *testing.B) {
	for n := 0; b.Loop(); n++ {
		if count, err := m.keysFrom(n).Count(b.Context()); err != nil || count < m.rows/5 {
			b.Fatal(count, err)
		}
	}
}

func (m *loneMember) timeCountOfIndex(b *testing.B) {
	m.ensureIndex(b, true)
	for n := 0; b.Loop(); n++ {
		if count, err := m.oldestFirst(n).Count(b.Context()); err != nil || count != ordersOfACustomer {
			b.Fatal(count, err)
		}
	}
}

func (m *loneMember) timeIndexChange(b *testing.B, wanted bool) {
	deploy := func() {
		m.ensureIndex(b, !wanted)
		m.stop(b)
		m.start(b, wanted)
	}
	m.timeAfter(b, deploy, m.awaitIndex)
}
