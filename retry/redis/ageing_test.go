package redis_test

import (
	"fmt"
	"strconv"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/agetest"
	"github.com/parley-go/parley/retry/redis"
)

// Each event is a deploy. Its new Store keeps 50 responses, and leaves a claim, as a crash would.
func TestAgeing(t *testing.T) {
	agetest.SkipInSample(t)
	const ttl = 100 * time.Millisecond
	client := goredis.NewClient(&goredis.Options{Addr: address})
	defer client.Close()
	claim, response := make([]byte, 1000), make([]byte, 200)
	agetest.Run(t, agetest.Scale(12), agetest.System{
		Timeout: time.Minute,
		Encoded: func() int64 {
			bytes, err := strconv.ParseInt(client.InfoMap(t.Context(), "memory").Item("Memory", "used_memory"), 10, 64)
			require.NoError(t, err)
			return bytes
		},
		Event: func(i int) error {
			store, err := redis.New(client, redis.Config{})
			require.NoError(t, err)
			for j := range 50 {
				key := fmt.Sprint("ageing/", i, "/", j)
				current, err := store.Claim(t.Context(), key, claim, time.Hour)
				require.NoError(t, err)
				require.Empty(t, current)
				replaced, err := store.Replace(t.Context(), key, claim, response, ttl)
				require.NoError(t, err)
				require.True(t, replaced)
				require.NoError(t, store.Wait(t.Context(), key, claim))
			}
			_, err = store.Claim(t.Context(), fmt.Sprint("ageing/", i), claim, ttl)
			return err
		},
	})
}
