package routers

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/andybalholm/brotli"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// A comparison serves each handler beside each neighbour, with and without Wrap. The middleware of
// its router has the type M, and the handlers have the type H.
type comparison[M, H any] struct {
	wrap       func(middleware) M
	neighbours map[string]func() M
	handlers   map[string]H // nil stands for an unknown route
	// build attaches a logger that fills logged, a recovery, the layers, and the handler.
	build func(logged *string, layers []M, handler H) http.Handler
}

// A mode is a request, and the middleware that Wrap attaches for it.
type mode struct {
	name, method string
	wrapped      []middleware
}

var modes = []mode{
	{"GET", "GET", []middleware{passOn}},
	{"HEAD", "HEAD", []middleware{passOn}},
	{"two-wraps", "GET", []middleware{passOn, passOn}},
	{"replay", "POST", []middleware{deduplicate}},
}

func passOn(next http.Handler) http.Handler { return next }

// deduplicate relies on Wrap, which calls it only once.
func deduplicate(next http.Handler) http.Handler { return newDeduplicator(nil).Middleware(next) }

// run uses a real server, because a ResponseRecorder treats HEAD, 204 and Content-Length differently.
func (c comparison[M, H]) run(t *testing.T) {
	s := startServer(t, "HTTP1")
	for _, neighbour := range slices.Sorted(maps.Keys(c.neighbours)) {
		for _, side := range []string{"outside", "inside"} {
			for _, handler := range slices.Sorted(maps.Keys(c.handlers)) {
				for _, m := range modes {
					t.Run(neighbour+"/"+side+"/"+handler+"/"+m.name, func(t *testing.T) {
						// The writer of middleware.Timeout in echo v4 panics in Flush.
						panics := handler == "panic" || strings.Contains(t.Name(), "Echo4/timeout/outside/events/")
						c.runRow(t, s, c.neighbours[neighbour], side, c.handlers[handler], panics, m)
					})
				}
			}
		}
	}
}

func (c comparison[M, H]) runRow(t *testing.T, s *server, neighbour func() M, side string, handler H, panics bool, m mode) {
	layers := []M{neighbour()}
	for _, wrapped := range m.wrapped {
		layers = append(layers, c.wrap(wrapped))
	}
	if side == "inside" {
		slices.Reverse(layers)
	}
	var logged string
	without := c.build(&logged, []M{neighbour()}, handler)
	with := c.build(&logged, layers, handler)
	for _, request := range []string{"first", "second"} { // a cache or a Deduplicator answers the second
		want := s.observe(t, m.method, without, &logged)
		if want["panic"] != "" || want["unreadable"] != "" {
			t.Skip("the service fails without Wrap: ", want)
		}
		got := s.observe(t, m.method, with, &logged)
		if m.name == "replay" && request == "second" {
			if panics {
				require.Equal(t, "409 Conflict", got["status"])
				return
			}
			got["log"] = want["log"] // no handler has run
		}
		checkSame(t, request, want, got)
	}
}

// An observation has the parts status, body and log, and one for each header field. After a
// failure, it also has the part panic or unreadable.
type observation map[string]string

func checkSame(t *testing.T, request string, want, got observation) {
	both := maps.Clone(want)
	maps.Copy(both, got)
	for _, part := range slices.Sorted(maps.Keys(both)) {
		if want[part] != got[part] && !isAccepted(t.Name()+"/"+request, part) {
			t.Errorf("%s request, %s: %q, with Wrap %q", request, part, want[part], got[part])
		}
	}
}

// observe sends a request to a router whose logger fills logged.
func (s *server) observe(t *testing.T, method string, router http.Handler, logged *string) observation {
	seen := observation{}
	served := make(chan struct{})
	s.current.Store(&exchange{served: served, router: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if p := recover(); p != nil {
				seen["panic"] = fmt.Sprint(p)
			}
		}()
		router.ServeHTTP(w, r)
	})})
	request := must(http.NewRequest(method, s.URL+"/x", nil))
	request.Header = http.Header{
		"Accept-Encoding": {"gzip, br"}, "Origin": {"http://app.example"}, "X-Request-Id": {"1"}, retry.KeyHeader: {"k"},
	}
	resp, err := s.Client().Transport.RoundTrip(request)
	require.NoError(t, err)
	defer resp.Body.Close()
	body, err := decode(resp)
	<-served
	if err != nil {
		seen["unreadable"] = err.Error()
	}
	seen["log"] = *logged
	seen.addResponse(resp, body)
	return seen
}

func (o observation) addResponse(resp *http.Response, body []byte) {
	o["status"] = resp.Status
	o["body"] = string(body)
	if len(body) > 100 {
		o["body"] = fmt.Sprintf("%d bytes, sum %x", len(body), crc32.ChecksumIEEE(body))
	}
	for name, values := range resp.Header {
		o[name] = strings.Join(values, ", ")
	}
	o["Set-Cookie"], _, _ = strings.Cut(o["Set-Cookie"], "=") // the value contains the time
	for _, name := range []string{"Date", "Content-Length", retry.ReplayedHeader} {
		delete(o, name)
	}
}

func decode(resp *http.Response) ([]byte, error) {
	raw, err := io.ReadAll(resp.Body)
	if err != nil || len(raw) == 0 {
		return raw, err
	}
	switch resp.Header.Get("Content-Encoding") {
	case "br":
		return io.ReadAll(brotli.NewReader(bytes.NewReader(raw)))
	case "gzip":
		body, err := gzip.NewReader(bytes.NewReader(raw))
		if err != nil {
			return nil, err
		}
		return io.ReadAll(body)
	}
	return raw, nil
}

var longText = strings.Repeat("a long text ", 400)

func serveFile(w http.ResponseWriter, r *http.Request) {
	http.ServeContent(w, r, "a.txt", time.Unix(1e9, 0), strings.NewReader(longText))
}

func serveEvents(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("Content-Type", "text/event-stream")
	for i := range 2 {
		fmt.Fprintf(w, "data: %d\n\n", i)
		_ = http.NewResponseController(w).Flush()
	}
}

// serveAfterContinue answers as a reverse proxy does for an upload that its backend cannot store.
func serveAfterContinue(w http.ResponseWriter) {
	w.WriteHeader(http.StatusContinue)
	w.Header().Set("Content-Type", "text/plain")
	w.WriteHeader(http.StatusInsufficientStorage)
	_, _ = io.WriteString(w, "the disk is full")
}
