package redis_test

import (
	"context"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/lendtest"
	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/redis"
)

// These are rows of the table in verify/keys.
func TestKeyIsNotKept(t *testing.T) {
	for name, open := range map[string]func(goredis.Scripter) ratelimit.Store{
		"Store": func(client goredis.Scripter) ratelimit.Store {
			return hourly(t, client, 1, redis.Config{})
		},
		"Window": func(client goredis.Scripter) ratelimit.Store { return newWindow(t, client, 1, time.Hour) },
	} {
		t.Run(name, func(t *testing.T) {
			require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
				store := open(emptyDatabase(t))
				for range 2 {
					d, err := store.Take(t.Context(), l.Text("user1"), 1)
					require.NoError(t, err)
					l.Reuse()
					l.Note(d.Allowed)
				}
			}))
		})
		t.Run(name+",timeout", func(t *testing.T) {
			require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
				store := open(hangingServer(t))
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
				defer cancel()
				_, err := store.Take(ctx, l.Text("user1"), 1)
				require.ErrorIs(t, err, context.DeadlineExceeded)
				l.Reuse()
			}))
		})
	}
}
