package s3fifo

import (
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func never[V any](*V) time.Duration { return 1 }

func TestExpiredKeysGoFirstWhereverTheyAre(t *testing.T) {
	s := New(100, func(expiresAt *time.Duration) time.Duration { return *expiresAt })
	for i, expiresAt := range rand.New(rand.NewPCG(1, 1)).Perm(100) {
		s.Put(strconv.Itoa(expiresAt), time.Duration(expiresAt), 1, 0)
		if i%2 == 0 {
			s.Get(strconv.Itoa(expiresAt))
		}
	}
	*s.Peek("0") = time.Hour
	s.ExpiryChanged("0")
	s.Put("new", time.Hour, 50, 50)
	for i := range 100 {
		require.Equal(t, i == 0 || i > 50, s.Peek(strconv.Itoa(i)) != nil, i)
	}
}

func TestOnlyTheLatestValueIsReturned(t *testing.T) {
	const limit, keys = 1000, 200
	s, sizes := New(limit, never[int64]), map[string]int64{}
	random := rand.New(rand.NewPCG(1, 1))
	for range 50 {
		for range 300 {
			key := strconv.Itoa(random.IntN(keys))
			switch random.IntN(5) {
			case 0:
				s.Delete(key)
				delete(sizes, key)
			case 1, 2:
				sizes[key] = 1 + random.Int64N(2<<random.IntN(10))
				s.Put(key, sizes[key], sizes[key], 0)
				require.Equal(t, sizes[key] <= limit, s.Peek(key) != nil)
			default:
				s.Get(key)
			}
		}
		var sum int64
		for i := range keys {
			if size := s.Peek(strconv.Itoa(i)); size != nil {
				require.Equal(t, sizes[strconv.Itoa(i)], *size)
				sum += *size
			}
		}
		require.Equal(t, sum, s.Bytes())
		require.LessOrEqual(t, sum, int64(limit))
	}
}

func TestScanKeepsPopularKeys(t *testing.T) {
	s := New(100, never[int])
	for i := range 5000 {
		s.Put(strconv.Itoa(i), i, 1, 0)
		if i < 80 {
			s.Get(strconv.Itoa(i))
		}
	}
	for i := range 80 {
		require.NotNil(t, s.Peek(strconv.Itoa(i)), i)
	}
}

func TestReadsDuringChanges(t *testing.T) {
	s := New(500, never[int])
	var reader sync.WaitGroup
	reader.Go(func() {
		for i := range 20_000 {
			if value := s.Get(strconv.Itoa(i % 1000)); value != nil {
				assert.Equal(t, i%1000, *value)
			}
		}
	})
	for i := range 20_000 {
		if i%2000 == 0 {
			s.Clear()
		}
		s.Put(strconv.Itoa(i%1000), i%1000, 1, 0)
	}
	reader.Wait()
}
