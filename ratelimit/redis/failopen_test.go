package redis_test

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/redis"
)

// A hangingRedis is the client of a server whose machine has failed.
type hangingRedis struct{ goredis.Scripter }

func (hangingRedis) EvalSha(ctx context.Context, _ string, _ []string, _ ...any) *goredis.Cmd {
	<-ctx.Done()
	return goredis.NewCmdResult(nil, ctx.Err())
}

// The settings are those of the package comment. The complete client of docs/resilience.md hangs up after a second.
func TestFailOpenWithAShortTimeoutAnswersBeforeTheCallersHangUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		config := redis.Config{Name: "api", FailOpen: true, Timeout: 300 * time.Millisecond}
		config.Logger = slog.New(slog.DiscardHandler)
		store, err := redis.New(hangingRedis{}, config)
		require.NoError(t, err)
		work := http.HandlerFunc(func(http.ResponseWriter, *http.Request) { time.Sleep(100 * time.Millisecond) })
		handler := ratelimit.Middleware(store, func(*http.Request) string { return "user" }, work)

		const requests = 100
		inTime := make(chan bool, requests)
		for range requests {
			go func() {
				began, response := time.Now(), httptest.NewRecorder()
				handler.ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/", nil))
				inTime <- response.Code == http.StatusOK && time.Since(began) < time.Second
			}()
			time.Sleep(30 * time.Millisecond)
		}
		for range requests {
			require.True(t, <-inTime)
		}
		require.EqualValues(t, requests, store.Undecided())
	})
}
