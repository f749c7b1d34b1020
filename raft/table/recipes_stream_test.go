package table_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/raft/table"
)

// This file has the Go code of "Watch over HTTP" in docs/tables.md. verify/start runs the script for browsers.

func streamStock(stock table.Table[int]) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if shop, ok := authorize(w, r); ok {
			stock.ServeWatch(w, r, shop+"/")
		}
	}
}

func authorize(w http.ResponseWriter, r *http.Request) (shop string, ok bool) {
	shop, _, ok = r.BasicAuth()
	if !ok {
		w.WriteHeader(http.StatusUnauthorized)
	}
	return shop, ok
}

// follow calls apply for each event of a stream from ServeWatch. It resumes after any failure or silence,
// until the context of the request ends. The client must have no Timeout.
func follow[V any](client *http.Client, request *http.Request, apply func(table.Event[V])) {
	request = request.Clone(request.Context()) // its header will keep the cursor
	request.Close = true                       // or HTTP/2 would use a dead connection again
	for ; request.Context().Err() == nil; time.Sleep(time.Second) {
		err := readStream(client, request, apply)
		slog.Warn("the stream has ended, so the rows may be out of date", "error", err)
	}
}

func readStream[V any](client *http.Client, request *http.Request, apply func(table.Event[V])) error {
	ctx, cancel := context.WithCancelCause(request.Context())
	defer cancel(nil)
	silence := time.AfterFunc(30*time.Second, func() { cancel(errors.New("the server is silent")) })
	response, err := client.Do(request.Clone(ctx))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	var line []byte
	for body := bufio.NewReader(response.Body); response.StatusCode == http.StatusOK; {
		part, err := body.ReadSlice('\n')
		silence.Reset(30 * time.Second) // for each part, because a State is one long line
		line = append(line, part...)
		if errors.Is(err, bufio.ErrBufferFull) {
			continue
		} else if err != nil {
			return err
		}
		if data, ok := bytes.CutPrefix(line, []byte("data: ")); ok {
			var e table.Event[V]
			if err := json.Unmarshal(data, &e); err != nil { // as for the event "failure"
				return fmt.Errorf("the server says %.40s (no event: %w)", bytes.TrimSpace(data), err)
			}
			apply(e)
			request.Header.Set("Last-Event-ID", e.Cursor)
		}
		line = nil
	}
	return errors.New(response.Status)
}

func TestRecipeOfTheGoClientHasAtMost40Lines(t *testing.T) {
	source, err := os.ReadFile("recipes_stream_test.go")
	require.NoError(t, err)
	code := regexp.MustCompile(`(?s)\nfunc follow.*?\nfunc readStream.*?\n}`).Find(source)
	require.NotEmpty(t, code)
	require.LessOrEqual(t, bytes.Count(code, []byte("\n")), 40)
}

// A mirror is what a client of the shop "a" has received.
type mirror[V comparable] struct {
	mu              sync.Mutex
	rows            map[string]V
	states, changes int
}

func (m *mirror[V]) apply(e table.Event[V]) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if e.State != nil {
		m.rows = e.State
		m.states++
	}
	for _, row := range e.Changes {
		m.changes++
		m.rows[row.Key] = row.Value
		if row.Deleted {
			delete(m.rows, row.Key)
		}
	}
}

func (m *mirror[V]) want(t *testing.T, rows map[string]V, states, changes int) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	require.True(t, maps.Equal(rows, m.rows), "got %.200s", fmt.Sprint(m.rows))
	require.Equal(t, states, m.states, "States")
	require.Equal(t, changes, m.changes, "changes")
}

func (s *website) requestOfShop(ctx context.Context) *http.Request {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://web", nil)
	s.must(err)
	request.SetBasicAuth("a", "")
	return request
}

// startMirror runs follow until stop is called.
func startMirror[V comparable](s *website) (m *mirror[V], stop func()) {
	ctx, cancel := context.WithCancel(s.ctx)
	request := s.requestOfShop(ctx)
	m = &mirror[V]{}
	var running sync.WaitGroup
	running.Go(func() { follow(&http.Client{Transport: s.transport}, request, m.apply) })
	return m, func() {
		cancel()
		running.Wait()
		require.Empty(s.T(), request.Header.Get("Last-Event-ID"), "another call with this request must begin with the State")
	}
}

// A cuttingTransport ends each response after so many bytes. As with some proxies, that end is no error.
type cuttingTransport struct {
	http.RoundTripper
	bytes int64
}

func (c cuttingTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := c.RoundTripper.RoundTrip(request)
	if err != nil {
		return nil, err
	}
	response.Body = struct {
		io.Reader
		io.Closer
	}{io.LimitReader(response.Body, c.bytes), response.Body}
	return response, nil
}

func TestRecipeResumesAfterACutAtEachByteOfAnEvent(t *testing.T) {
	withWebsite(t, false, func(s *website) {
		s.listenOn("web", streamStock(s.ints(1)))
		request := s.requestOfShop(s.ctx)
		var m mirror[int]
		readLongerAndLonger := func() {
			cursor := request.Header.Get("Last-Event-ID")
			for n := int64(0); request.Header.Get("Last-Event-ID") == cursor; n++ {
				client := &http.Client{Transport: cuttingTransport{s.transport, n}}
				require.ErrorIs(s.T(), readStream(client, request, m.apply), io.EOF)
			}
		}
		s.must(s.ints(0).Put(s.ctx, "a/pear", 1))
		s.must(s.ints(0).Put(s.ctx, "b/pear", 1))
		readLongerAndLonger()
		m.want(s.T(), map[string]int{"a/pear": 1}, 1, 0)
		s.must(s.ints(0).Put(s.ctx, "a/plum", 2))
		readLongerAndLonger()
		m.want(s.T(), map[string]int{"a/pear": 1, "a/plum": 2}, 1, 1)
	})
}

func TestRecipeResumesOnAnotherNodeAfterABadResponse(t *testing.T) {
	for name, test := range map[string]struct {
		answer  func(s *website, w http.ResponseWriter, r *http.Request)
		warning string
	}{
		"502": {func(_ *website, w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `data: {"state":{}}`, http.StatusBadGateway)
		}, "502 Bad Gateway"},
		"no header": {func(_ *website, _ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }, "the server is silent"},
		"no majority": {func(s *website, w http.ResponseWriter, r *http.Request) {
			s.Crash(s.names[1])
			streamStock(s.ints(1))(w, r)
		}, `the server says \"the rows may be out of date`},
	} {
		t.Run(name, func(t *testing.T) {
			log := logtest.CaptureDefault(t)
			withWebsite(t, false, func(s *website) {
				s.must(s.ints(0).Put(s.ctx, "a/pear", 1))
				var requests atomic.Int64
				first, endFirst := context.WithCancel(s.ctx)
				s.listenOn("web", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					switch requests.Add(1) {
					case 1:
						streamStock(s.ints(1))(w, r.WithContext(first))
					case 2:
						test.answer(s, w, r)
					default:
						streamStock(s.ints(2))(w, r)
					}
				}))
				m, stop := startMirror[int](s)
				defer stop()
				time.Sleep(time.Second)
				endFirst()
				s.must(s.ints(0).Put(s.ctx, "a/plum", 2))
				s.must(s.ints(0).Delete(s.ctx, "a/pear"))
				time.Sleep(40 * time.Second)
				m.want(s.T(), map[string]int{"a/plum": 2}, 1, 2)
				s.want(requests.Load(), 3)
			})
			require.Contains(t, strings.Join(log.Lines(), "\n"), test.warning)
		})
	}
}

func TestRecipeLeavesAServerThatHasFallenSilent(t *testing.T) {
	logtest.CaptureDefault(t)
	withBothProtocols(t, func(s *website) {
		s.listenOn("web", streamStock(s.ints(1)))
		s.listenOn("other", streamStock(s.ints(2)))
		addresses := make(chan string, 2)
		addresses <- "web:80"
		addresses <- "other:80"
		close(addresses)
		dial := s.transport.DialContext
		s.transport.DialContext = func(ctx context.Context, network, _ string) (net.Conn, error) {
			return dial(ctx, network, <-addresses)
		}
		m, stop := startMirror[int](s)
		defer stop()
		time.Sleep(35 * time.Second) // comments keep the first connection
		s.want(len(addresses), 1)
		s.Cut("web", "client")
		s.Cut("client", "web")
		s.must(s.ints(0).Put(s.ctx, "a/pear", 1))
		time.Sleep(32 * time.Second)
		m.want(s.T(), map[string]int{"a/pear": 1}, 1, 1)
	})
}

func TestRecipeReceivesALargeStateOverASlowLink(t *testing.T) {
	log := logtest.CaptureDefault(t)
	withWebsite(t, false, func(s *website) {
		s.listenOn("web", s.streamOfLargeState())
		s.limitBandwidth()
		m, stop := startMirror[string](s)
		defer stop()
		time.Sleep(2 * time.Minute)
		m.want(s.T(), map[string]string{"a/large": strings.Repeat("x", 1e6)}, 1, 0)
		require.Empty(s.T(), log.Lines())
	})
}
