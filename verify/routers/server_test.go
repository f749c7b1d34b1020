package routers

import (
	"bufio"
	"context"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/gorilla/websocket"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/retry"
)

// warnings counts the records of slog.Default.
var warnings lineCounter

func TestMain(m *testing.M) {
	log.SetOutput(&warnings)
	gin.SetMode(gin.ReleaseMode)
	goleak.VerifyTestMain(m)
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// A response is what a client has received.
type response struct {
	status                      int
	body, contentType, location string
}

func newResponse(status int, header http.Header, body string) response {
	r := response{status: status, body: strings.TrimSpace(body), location: header.Get("Location")}
	if body != "" {
		r.contentType = header.Get("Content-Type")
	}
	return r
}

// A server serves one request at a time, each with another router, so that all rows share a connection.
type server struct {
	*httptest.Server
	current  atomic.Pointer[exchange]
	logLines lineCounter // such as "superfluous response.WriteHeader call"
}

type exchange struct {
	router    http.Handler
	firstByte context.Context // ends when the client has the beginning of the body
	served    chan struct{}
}

type lineCounter struct{ atomic.Int64 }

func (c *lineCounter) Write(line []byte) (int, error) {
	c.Add(1)
	return len(line), nil
}

type exchangeKey struct{}

// awaitFirstByte blocks a stream whose flush has not reached the client.
func awaitFirstByte(r *http.Request) {
	if e, ok := r.Context().Value(exchangeKey{}).(*exchange); ok {
		<-e.firstByte.Done()
	}
}

func startServer(t *testing.T, protocol string) *server {
	s := &server{}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e := s.current.Load()
		defer close(e.served)
		e.router.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), exchangeKey{}, e)))
	}))
	s.Config.ErrorLog = log.New(&s.logLines, "", 0)
	s.EnableHTTP2 = protocol == "HTTP2"
	if s.EnableHTTP2 {
		s.StartTLS()
	} else {
		s.Start()
	}
	t.Cleanup(s.Close)
	return s
}

// send sends the request for a handler, always with the same key, and waits until the router has returned.
func (s *server) send(t *testing.T, router http.Handler, h handler) response {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	firstByte, gotFirstByte := context.WithCancel(ctx)
	defer gotFirstByte()
	e := &exchange{router: router, firstByte: firstByte, served: make(chan struct{})}
	s.current.Store(e)
	var got response
	if h.isWebSocket() {
		got = s.dial(ctx, t)
	} else {
		got = s.post(ctx, t, gotFirstByte)
	}
	<-e.served
	return got
}

func (s *server) post(ctx context.Context, t *testing.T, gotFirstByte func()) response {
	request := must(http.NewRequestWithContext(ctx, "POST", s.URL+"/pay", strings.NewReader("10 EUR")))
	request.GetBody = nil // the transport must not repeat the request
	request.Header.Set(retry.KeyHeader, "k")
	resp, err := s.Client().Transport.RoundTrip(request)
	require.NoError(t, err)
	defer resp.Body.Close()
	reader := bufio.NewReader(resp.Body)
	_, _ = reader.Peek(1)
	gotFirstByte()
	body, err := io.ReadAll(reader)
	require.NoError(t, err)
	return newResponse(resp.StatusCode, resp.Header, string(body))
}

func (s *server) dial(ctx context.Context, t *testing.T) response {
	conn, resp, err := new(websocket.Dialer).DialContext(ctx, "ws://"+s.Listener.Addr().String()+"/pay", nil)
	if err != nil {
		require.ErrorIs(t, err, websocket.ErrBadHandshake)
		return newResponse(resp.StatusCode, resp.Header, string(must(io.ReadAll(resp.Body))))
	}
	defer conn.Close()
	_, message, err := conn.ReadMessage()
	require.NoError(t, err)
	return response{status: resp.StatusCode, body: string(message)}
}

// call is like send, but needs no network, so it works in virtual time.
func call(router http.Handler) response {
	r := httptest.NewRequest("POST", "/pay", strings.NewReader("10 EUR"))
	r.Header.Set(retry.KeyHeader, "k")
	w := httptest.NewRecorder()
	router.ServeHTTP(w, r)
	return newResponse(w.Code, w.Result().Header, w.Body.String())
}
