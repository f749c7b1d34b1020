package redis_test

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/redis"
)

// emptyDatabase returns a client of a database without keys.
func emptyDatabase(t *testing.T) *goredis.Client {
	client := goredis.NewClient(&goredis.Options{Addr: address, DB: 1})
	t.Cleanup(func() { _ = client.Close() })
	require.NoError(t, client.FlushDB(t.Context()).Err())
	return client
}

// hourly returns a Store that allows n events an hour.
func hourly(t *testing.T, client goredis.Scripter, n int, config redis.Config) *redis.Store {
	config.Limit, config.Burst, config.Timeout = ratelimit.Per(n, time.Hour), n, time.Minute
	s, err := redis.New(client, config)
	require.NoError(t, err)
	return s
}

// remaining takes a token of the key, and returns how many remain.
func remaining(t *testing.T, s ratelimit.Store, key string) int {
	t.Helper()
	d, err := s.Take(t.Context(), key, 1)
	require.NoError(t, err)
	require.True(t, d.Allowed)
	return d.Remaining
}

func TestTwoLimitsNeverShareABucket(t *testing.T) {
	for name, test := range map[string]struct {
		first, second redis.Config
		firstKey      string
	}{
		"no names":                {firstKey: "k"},
		"key completes a name":    {redis.Config{Name: "api"}, redis.Config{Name: "api:export"}, "export:k"},
		"key completes a prefix":  {redis.Config{Prefix: "a"}, redis.Config{Prefix: "ab"}, "bk"},
		"one prefix for two":      {redis.Config{Prefix: "p:", Name: "a"}, redis.Config{Prefix: "p:", Name: "b"}, "k"},
		"key is a name of a mark": {redis.Config{Prefix: "p:", Name: "a"}, redis.Config{Prefix: "p:"}, "k#parley:{p:k}owner"},
	} {
		client := emptyDatabase(t)
		first, second := hourly(t, client, 9, test.first), hourly(t, client, 5, test.second)
		for taken := 1; taken <= 5; taken++ {
			require.Equal(t, 9-taken, remaining(t, first, test.firstKey), name)
			require.Equal(t, 5-taken, remaining(t, second, "k"), name)
		}
	}
}

func TestSecondLimitKeepsItsBucketWhenTheFirstExpires(t *testing.T) {
	client := emptyDatabase(t)
	remaining(t, hourly(t, client, 9, redis.Config{}), "k")
	ofFirst := client.Keys(t.Context(), "*").Val()
	second := hourly(t, client, 5, redis.Config{})
	remaining(t, second, "k")
	require.NoError(t, client.Del(t.Context(), ofFirst...).Err())
	require.Equal(t, 3, remaining(t, second, "k"))
}

func TestLongKeysAreHashed(t *testing.T) {
	client := emptyDatabase(t)
	s, long := hourly(t, client, 5, redis.Config{}), strings.Repeat("x", 500_000)
	require.Equal(t, []int{4, 4, 3}, []int{remaining(t, s, long+"a"), remaining(t, s, long+"b"), remaining(t, s, long+"a")})
	for _, key := range client.Keys(t.Context(), "*").Val() {
		require.Less(t, len(key), 200)
	}
}

func readGolden(t *testing.T, path string) string {
	text, err := os.ReadFile("testdata/" + path)
	require.NoError(t, err)
	return string(text)
}

func TestBucketOfRelease1KeepsItsTokens(t *testing.T) {
	client := emptyDatabase(t)
	key, value, _ := strings.Cut(strings.TrimSpace(readGolden(t, "release1/bucket.txt")), " ")
	require.NoError(t, client.Set(t.Context(), key, value, time.Hour).Err())
	require.Equal(t, 1, remaining(t, hourly(t, client, 5, redis.Config{}), "k"))
}

func TestPlainKeyKeepsItsTokensOfRelease2(t *testing.T) {
	client := emptyDatabase(t)
	s := hourly(t, client, 5, redis.Config{})
	for _, key := range []string{"k", "2001:db8::/64", "GET /users/{id}", strings.Repeat("k", 1024)} {
		require.NoError(t, client.Eval(t.Context(), readGolden(t, "release2/take.lua"), []string{"ratelimit:default:" + key}, 1, 720_000_000, 5, 3).Err())
		require.Equal(t, 1, remaining(t, s, key))
	}
}

func TestHashedKeyKeepsItsTokensOfRelease2(t *testing.T) {
	client := emptyDatabase(t)
	s := hourly(t, client, 5, redis.Config{})
	for _, key := range []string{"{}", "a}", strings.Repeat("k", 1025)} {
		require.NoError(t, client.Eval(t.Context(), readGolden(t, "release2/take.lua"), []string{"ratelimit:default:" + key}, 1, 720_000_000, 5, 3).Err())
		require.Equal(t, []int{1, 0}, []int{remaining(t, s, key), remaining(t, s, key)})
	}
}

func TestGoldenKeys(t *testing.T) {
	client := emptyDatabase(t)
	remaining(t, hourly(t, client, 5, redis.Config{}), "k")
	remaining(t, hourly(t, client, 9, redis.Config{}), "k")
	for _, key := range []string{"{tag}", "}", strings.Repeat("k", 1025)} {
		remaining(t, hourly(t, client, 5, redis.Config{Name: "api"}), key)
	}
	varying := regexp.MustCompile(`\b([A-Z2-7]{26}|\d{16})\b`) // the ID of a Take, or a time
	var lines []string
	for _, key := range client.Keys(t.Context(), "*").Val() {
		require.Positive(t, client.PTTL(t.Context(), key).Val(), "every key expires")
		lines = append(lines, varying.ReplaceAllString(fmt.Sprintln(key, client.Get(t.Context(), key).Val()), "*"))
	}
	slices.Sort(lines)
	require.Equal(t, readGolden(t, "release3/keys.txt"), strings.Join(lines, ""))
}
