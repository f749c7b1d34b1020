package redis_test

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
	"github.com/parley-go/parley/ratelimit/redis"
)

// A redisWithoutAuth is the client of a server that does not know the command AUTH.
type redisWithoutAuth struct{ goredis.Scripter }

func (redisWithoutAuth) EvalSha(context.Context, string, []string, ...any) *goredis.Cmd {
	return goredis.NewCmdResult(nil, errors.New("ERR unknown command 'auth', with args beginning with: 'hunter2' "))
}

func TestAFailureIsLoggedOnceAMinuteWithoutThePassword(t *testing.T) {
	for message, failOpen := range map[string]bool{"events are rejected": false, "the limit is off": true} {
		t.Run(message, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var logged strings.Builder
				config := redis.Config{FailOpen: failOpen, Logger: slog.New(slog.NewTextHandler(&logged, nil))}
				store, err := redis.New(redisWithoutAuth{}, config)
				require.NoError(t, err)
				for range 150 {
					_, err := store.Take(t.Context(), "key", 1)
					require.Equal(t, failOpen, err == nil)
					time.Sleep(time.Second)
				}
				require.Equal(t, 3, strings.Count(logged.String(), message))
				require.Equal(t, 3, strings.Count(logged.String(), "unknown command 'auth'"))
				require.NotContains(t, logged.String(), "hunter2")
			})
		})
	}
}

func TestFailuresGoToTheDefaultLoggerWithoutTheirKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := logtest.CaptureDefault(t)
		store, err := redis.New(redisWithoutAuth{}, redis.Config{})
		require.NoError(t, err)
		for range 3600 {
			_, err := store.Take(t.Context(), "secret", 1)
			require.Error(t, err)
			time.Sleep(time.Second)
		}
		require.Len(t, log.Lines(), 60)
		require.NotRegexp(t, "secret|hunter2", strings.Join(log.Lines(), "\n"))
	})
}
