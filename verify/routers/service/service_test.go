// The other files of this folder, except postgres_test.go and stall_test.go, are the code of docs/routers.md.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gin-gonic/gin"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/retry"
)

func TestMain(m *testing.M) {
	gin.SetMode(gin.ReleaseMode)
	goleak.VerifyTestMain(m)
}

var routers = map[string]func(*service) http.Handler{
	"gin": ginRouter, "echo5": echoRouter, "echo4": echo4Router, "chi": chiRouter, "gorilla": gorillaRouter,
}

// start runs the service until the test ends, and requires a clean stop.
func start(t *testing.T, newRouter func(*service) http.Handler) (url string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	stopped := make(chan error, 1)
	go func() { stopped <- run(t.Context(), listener, newRouter) }()
	t.Cleanup(func() { require.NoError(t, <-stopped) })
	return "http://" + listener.Addr().String()
}

// A lossyTransport loses the first response for each key.
type lossyTransport struct {
	http.Transport
	seen sync.Map
}

func (l *lossyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := l.Transport.RoundTrip(r)
	_, isRetry := l.seen.LoadOrStore(r.Header.Get(retry.KeyHeader), true)
	if err != nil || isRetry {
		return response, err
	}
	response.Body.Close()
	return nil, io.ErrUnexpectedEOF
}

// pay returns the status and the body of the response.
func pay(ctx context.Context, transport http.RoundTripper, url, user, card string) (string, error) {
	body := strings.NewReader("card=" + card)
	policy := retry.Policy{AttemptTimeout: 10 * time.Second}
	client := &http.Client{Transport: retry.RoundTripper(policy, transport), Timeout: 30 * time.Second}
	paymentCtx := retry.WithKey(ctx, retry.NewKey())
	request, err := http.NewRequestWithContext(paymentCtx, http.MethodPost, url+"/api/payments", body)
	if err != nil {
		return "", err
	}
	request.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	request.Header.Set("X-User-Id", user)
	response, err := client.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return fmt.Sprintf("%d %s", response.StatusCode, text), err
}

func TestServiceChargesOnceBesideStreams(t *testing.T) {
	for name, newRouter := range routers {
		t.Run(name, func(t *testing.T) {
			var streams []io.Closer
			t.Cleanup(func() { // after the service has stopped
				for _, stream := range streams {
					stream.Close()
				}
			})
			url := start(t, newRouter)
			for range 50 {
				streams = append(streams, openStream(t, url))
			}
			transport := &lossyTransport{Transport: http.Transport{DisableKeepAlives: true}}
			var burst errgroup.Group
			for i := range 100 {
				burst.Go(func() error {
					_, err := pay(t.Context(), transport, url, fmt.Sprint("user", i), "valid")
					return err
				})
			}
			require.NoError(t, burst.Wait())
			for _, step := range []struct{ user, card, want string }{
				{"", "valid", "^401 "},
				{"alice", "expired", "^402 .*the payment has failed"},
				{"alice", "valid", "^201 payment 101$"},
			} {
				got, err := pay(t.Context(), transport, url, step.user, step.card)
				require.NoError(t, err)
				require.Regexp(t, step.want, got)
			}
		})
	}
}

func openStream(t *testing.T, url string) io.Closer {
	request, err := http.NewRequest(http.MethodGet, url+"/events", nil)
	require.NoError(t, err)
	request.Header.Set("X-User-Id", "viewer")
	response, err := http.DefaultClient.Do(request)
	require.NoError(t, err)
	line, err := bufio.NewReader(response.Body).ReadString('\n')
	require.NoError(t, err)
	require.Equal(t, "data: 0\n", line)
	return response.Body
}

func TestServiceSeparatesItsUsers(t *testing.T) {
	for name, newRouter := range routers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				g, err := newGuards()
				require.NoError(t, err)
				router := newRouter(&service{guards: g, db: noDatabase})
				send := func(method, path, user string) *httptest.ResponseRecorder {
					r := httptest.NewRequest(method, path, nil)
					r.Header.Set("X-User-Id", user)
					r.Header.Set(retry.KeyHeader, "k")
					w := httptest.NewRecorder()
					router.ServeHTTP(w, r)
					return w
				}
				for range 200 {
					require.Equal(t, "payment 1", send("POST", "/api/payments", "alice").Body.String())
				}
				require.Equal(t, 429, send("POST", "/api/payments", "alice").Code)
				require.Equal(t, "payment 2", send("POST", "/api/payments", "bob").Body.String())
				require.Equal(t, 200, send("GET", "/healthz", "").Code)
			})
		})
	}
}
