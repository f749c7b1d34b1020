package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/mem"
)

// hostileKey would set the title of a terminal, and is no UTF-8.
const hostileKey = "z\x1b]0;title\a\xff"

func startDB(t *testing.T, backup io.Reader) (*table.DB, http.Handler) {
	db := table.New(table.Config{})
	node := must(raft.Start(raft.Config{
		Transport: join(t, mem.NewNetwork(), "a"), Storage: raft.NewMemoryStorage(), StateMachine: db.StateMachine(), Voters: []string{"a"},
		Backup: backup, Heartbeat: 10 * time.Millisecond, Election: 50 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	}))
	t.Cleanup(func() { _ = node.Close() })
	return db, newHandler(admin.Raft("state", node), admin.Tables("db", db))
}

func startStock(t *testing.T) (table.Table[[]byte], http.Handler) {
	db, handler := startDB(t, nil)
	stock := table.Of[[]byte](db, "stock")
	for key, value := range map[string]string{"pear": `{"count":2}`, "plum": "3", hostileKey: "\x1b[2J\xff"} {
		require.NoError(t, stock.Put(t.Context(), key, []byte(value)))
	}
	return stock, handler
}

func TestTableShowsRowsAsText(t *testing.T) {
	_, handler := startStock(t)
	s := serve(t, handler)
	s.onTerminal = true
	s.run(exitOK, `(?s)Tables db: 439 B of .* used.*stock +3 +439 B`, "table")
	s.run(exitOK, `"name":"stock","rows":3,"bytes":439`, "table", "list", "-json")
	require.NotContains(t, s.run(exitOK, `(?s)Tables db.*stock +3 +439 B`, "status"), "pear")
	require.NotContains(t, s.run(exitOK, `(?s)3 rows.*pear +11 B +\{"count":2\}.*\\x1b\[2J\\xff`, "table", "list", "stock"), "\x1b")
	require.NotContains(t, s.run(exitOK, `(?s)1 row\. There are more.*pear`, "table", "list", "stock", "p", "-limit", "1"), "plum")
	s.run(exitOK, `0 rows`, "table", "list", "stock", "none")
	s.run(exitOK, `^\{"count":2\}\n$`, "table", "get", "stock", "pear")
	s.run(exitOK, `^\\x1b\[2J\\xff\n$`, "table", "get", "stock", hostileKey)
	s.run(exitOK, `"valueBase64":"G1sySv8="`, "table", "get", "stock", hostileKey, "-json")
	s.run(exitFailed, `not found: "apple" in "stock"`, "table", "get", "stock", "apple")
	s.run(exitFailed, `^parley: the table "stok" has no rows: check its name in the list of tables\n$`, "table", "list", "stok")
	s.run(exitUsage, `the prefix has invalid UTF-8`, "table", "list", "stock", "\xff")
}

func TestTableShowsALineBreakAsAnEscape(t *testing.T) {
	stock, handler := startStock(t)
	require.NoError(t, stock.Put(t.Context(), "lines", []byte("a\nb")))
	s := serve(t, handler)
	s.onTerminal = true
	s.run(exitOK, `^a\\nb\n$`, "table", "get", "stock", "lines")
	s.run(exitOK, `lines +3 B +a\\nb\n`, "table", "list", "stock")
	s.run(exitFailed, `3 B: a\\nb\n`, "table", "delete", "stock", "lines")
}

func TestTableGetWritesTheExactBytesToAPipe(t *testing.T) {
	stock, handler := startStock(t)
	s := serve(t, handler)
	for _, value := range []string{"", "a\r\nb\n", "\xff\x00", "\x7f\u009b\ufffd", `"\n"`} {
		require.NoError(t, stock.Put(t.Context(), "k", []byte(value)))
		require.Equal(t, value, s.run(exitOK, "", "table", "get", "stock", "k"))
	}
}

func TestJSONCannotControlATerminal(t *testing.T) {
	const value, escaped = "ä\x7f\u009b\u202e\U000e0041", `"ä\u007f\u009b\u202e\udb40\udc41"`
	db, handler := startDB(t, nil)
	require.NoError(t, table.Of[[]byte](db, "t").Put(t.Context(), "k", []byte(value)))
	pipe := serve(t, handler)
	terminal := pipe
	terminal.onTerminal = true
	for _, line := range []string{"table export t -", "table get t k -json", "table list t -json"} {
		t.Run(line, func(t *testing.T) {
			exact, shown := pipe.run(exitOK, value, strings.Fields(line)...), terminal.run(exitOK, "", strings.Fields(line)...)
			require.Contains(t, shown, escaped)
			require.JSONEq(t, exact, shown)
			var inPieces strings.Builder
			must(io.Copy(&printableJSON{w: &inPieces}, iotest.OneByteReader(strings.NewReader(exact))))
			require.Equal(t, shown, inPieces.String())
		})
	}
}

func TestTableReachesATableWithAnOddName(t *testing.T) {
	db, handler := startDB(t, nil)
	s := serve(t, handler)
	for _, name := range []string{"", " ", " a ", "-x", "a\nb"} {
		require.NoError(t, table.Of[int](db, name).Put(t.Context(), "k", 7))
		s.run(exitOK, "^7$", "table", "get", "--", name, "k")
		s.run(exitOK, `k +1 B +7`, "table", "list", "--", name)
	}
	s.run(exitOK, `"" +1`, "table", "list")
	s.run(exitOK, "Deleted", "table", "delete", "", "k", "-yes")
}

func TestTableReachesARowWithABlankKey(t *testing.T) {
	stock, handler := startStock(t)
	s := serve(t, handler)
	for _, key := range []string{"", " "} {
		s.run(exitFailed, "not found", "table", "delete", "stock", key, "-yes")
		require.NoError(t, stock.Put(t.Context(), key, []byte("blank")))
		s.run(exitOK, `"`+key+`" +5 B +blank`, "table", "list", "stock")
		s.run(exitOK, `^blank$`, "table", "get", "stock", key)
		s.run(exitOK, "Deleted", "table", "delete", "stock", key, "-yes")
	}
	require.Equal(t, 3, must(stock.Count(t.Context(), "")))
	s.run(exitFailed, "not found", "table", "get", "", "pear")
}

func TestTableCommandsNeedTheToken(t *testing.T) {
	_, handler := startStock(t)
	s := serve(t, handler)
	s.env["PARLEY_TOKEN"] = "wrong"
	for _, line := range []string{"list", "list stock", "get stock pear", "export stock -", "delete stock pear -yes"} {
		require.Empty(t, s.run(exitFailed, "token", strings.Fields("table "+line)...), line)
	}
}

// An answerAfter calls its function, and then answers "yes" as an operator would.
type answerAfter func()

func (f answerAfter) Read(p []byte) (int, error) {
	f()
	return copy(p, "yes\n"), io.EOF
}

func TestTableDeletesOnlyTheRowThatItHasShown(t *testing.T) {
	stock, handler := startStock(t)
	s := serve(t, handler)
	s.run(exitFailed, `(?s)This deletes "plum" from stock, with its value of 1 B: 3.*add -yes`, "table", "delete", "stock", "plum")
	changing := s
	changing.stdin = answerAfter(func() { _ = stock.Put(context.Background(), "plum", []byte("4")) })
	changing.run(exitFailed, "the row has changed", "table", "delete", "stock", "plum")
	s.typing("yes\n").run(exitOK, `(?s)1 B: 4.*Deleted "plum"`, "table", "delete", "stock", "plum")
	s.run(exitOK, "Deleted", "table", "delete", "stock", hostileKey, "-yes")
	require.Equal(t, 1, must(stock.Count(t.Context(), "")))
}

func TestTableRoutesRefuseUnclearRequests(t *testing.T) {
	stock, handler := startStock(t)
	for _, test := range []struct{ path, body, want string }{
		{adminapi.PathDeleteRow, `{"table":"stock","key":"pear"}`, "needs the revision"},
		{adminapi.PathDeleteRow, `{"table":"stock","revision":"1"}`, "neither key"},
		{adminapi.PathRow, `{"table":"stock","key":"a","keyBase64":"YQ=="}`, "both key"},
		{adminapi.PathRow, `{"table":"stock","key":"\ud800"}`, "keyBase64"},
		{adminapi.PathRow, `{"table":"stock","key":"pear","revision":"1"}`, "does not take the field revision"},
		{adminapi.PathRows, `{"table":"\ud800"}`, "name of the table"},
		{adminapi.PathRows, `{"table":"stock","limit":-1}`, "limit is -1"},
		{adminapi.PathExportRows, `{"table":"stock","limit":1}`, "does not take the field limit"},
	} {
		t.Run(test.want, func(t *testing.T) {
			r, w := httptest.NewRequest(http.MethodPost, "/"+test.path, strings.NewReader(test.body)), httptest.NewRecorder()
			r.Header = http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer secret"}}
			handler.ServeHTTP(w, r)
			require.Equal(t, http.StatusBadRequest, w.Code)
			require.Contains(t, w.Body.String(), test.want)
		})
	}
	require.Equal(t, 3, must(stock.Count(t.Context(), "")))
}

// A notingWriter calls a function before each write.
type notingWriter struct {
	http.ResponseWriter
	note func()
}

func (w notingWriter) Write(p []byte) (int, error) {
	w.note()
	return w.ResponseWriter.Write(p)
}

func TestTableExportIsFromOneMoment(t *testing.T) {
	stock, handler := startStock(t)
	for i := range 10 { // more than one write
		require.NoError(t, stock.Put(t.Context(), fmt.Sprint(i), bytes.Repeat([]byte("v"), 20<<10)))
	}
	deleteLast := sync.OnceFunc(func() { _ = stock.Delete(context.Background(), hostileKey) })
	s := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler.ServeHTTP(notingWriter{w, deleteLast}, r) }))
	file := filepath.Join(t.TempDir(), "stock.jsonl")
	s.run(exitOK, "Saved", "table", "export", "stock", file)
	require.Equal(t, 12, must(stock.Count(t.Context(), "")))
	lines := bytes.Split(bytes.TrimSpace(must(os.ReadFile(file))), []byte("\n"))
	require.Len(t, lines, 13)
	var last adminapi.StoredRow
	require.NoError(t, json.Unmarshal(lines[12], &last))
	require.Equal(t, []string{hostileKey, "\x1b[2J\xff"}, []string{keyOf(last), valueOf(last)})
}

func TestTablesHaveBackupsAndComparisonsLikeAnyState(t *testing.T) {
	_, handler := startStock(t)
	s := serve(t, handler)
	s.run(exitOK, "same state|agree", "compare")
	_, restored := startDB(t, strings.NewReader(s.run(exitOK, "", "backup", "-")))
	require.Equal(t, s.run(exitOK, "pear", "table", "export", "stock", "-"), serve(t, restored).run(exitOK, "pear", "table", "export", "stock", "-"))
}
