package redis_test

import (
	"context"
	"errors"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/redistest"
	"github.com/parley-go/parley/retry/redis"
)

// captureLog returns what slog.Default() gets until the test ends.
func captureLog(t *testing.T) *strings.Builder {
	var logged strings.Builder
	before := log.Writer()
	t.Cleanup(func() { log.SetOutput(before) })
	log.SetOutput(&logged)
	return &logged
}

func TestTheCauseOfAFailureIsLoggedWithoutThePassword(t *testing.T) {
	const password = "hunter2"
	for _, c := range []struct{ name, serverFlags, user, cause string }{
		{"wrong password", "--user app on >other", "app", "WRONGPASS"},
		{"missing privilege", "--user app on >" + password + " ~* +@all -@scripting", "app", "NOPERM"},
		{"full server", "--maxmemory 1", "default", "OOM"},
		{"server that repeats AUTH", "--rename-command HELLO other1 --rename-command AUTH other2", "", "unknown command"},
	} {
		t.Run(c.name, func(t *testing.T) {
			address, stop, err := redistest.Start(strings.Fields(c.serverFlags)...)
			require.NoError(t, err)
			defer stop()
			logged := captureLog(t)
			store := newStore(t, goredis.Options{Addr: address, Username: c.user, Password: password})
			_, err = store.Claim(t.Context(), "key", []byte("claim"), time.Minute)
			require.ErrorContains(t, err, c.cause)
			require.Contains(t, logged.String(), c.cause)
			require.NotContains(t, logged.String(), password)
		})
	}
}

// A failingRedis is a client whose scripts return err.
type failingRedis struct {
	goredis.Scripter
	err error
}

func (f failingRedis) EvalSha(context.Context, string, []string, ...any) *goredis.Cmd {
	return goredis.NewCmdResult(nil, f.err)
}

func TestAnOutageIsLoggedOnceAMinute(t *testing.T) {
	refused := errors.New("connection refused")
	for name, call := range map[string]func(context.Context, *redis.Store) error{
		"Claim": func(ctx context.Context, s *redis.Store) error {
			_, err := s.Claim(ctx, "key", []byte("claim"), time.Minute)
			return err
		},
		"Replace": func(ctx context.Context, s *redis.Store) error {
			_, err := s.Replace(ctx, "key", []byte("claim"), nil, 0)
			return err
		},
		"Wait": func(ctx context.Context, s *redis.Store) error { return s.Wait(ctx, "key", []byte("claim")) },
	} {
		t.Run(name, func(t *testing.T) {
			logged := captureLog(t)
			synctest.Test(t, func(t *testing.T) {
				store, err := redis.New(failingRedis{err: refused}, redis.Config{})
				require.NoError(t, err)
				cancelled, cancel := context.WithCancel(t.Context())
				cancel()
				require.ErrorIs(t, call(cancelled, store), context.Canceled)
				require.Empty(t, logged.String())
				for range 150 {
					require.ErrorIs(t, call(t.Context(), store), refused)
					time.Sleep(time.Second)
				}
			})
			require.Equal(t, 3, strings.Count(logged.String(), refused.Error()))
		})
	}
}
