package ordinary

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// rounding is the part of a token by which a limiter and its model may differ, because both round times.
const rounding = 0.01

// A bucket is the model of all rate limits. It begins full.
type bucket struct {
	limit   ratelimit.Limit
	burst   int
	missing float64 // tokens, at takenAt
	takenAt time.Time
}

func drawBucket(r *rand.Rand) bucket {
	limit := ratelimit.Per(between(r, 5, 5000), oneOf(r, time.Second, time.Minute, time.Hour, day))
	byDefault := max(1, limit.Events/int(limit.Period.Seconds()))
	return bucket{limit: limit, burst: oneOf(r, byDefault, between(r, byDefault, limit.Events), limit.Events, limit.Events)}
}

func (b *bucket) tokensAt(at time.Time) float64 {
	refill := float64(b.limit.Events) * at.Sub(b.takenAt).Seconds() / b.limit.Period.Seconds()
	return float64(b.burst) - max(0, b.missing-refill)
}

func (b *bucket) tokens() float64 { return b.tokensAt(time.Now()) }

// take takes n tokens, even if that leaves fewer than none.
func (b *bucket) take(n int) {
	b.missing = float64(b.burst+n) - b.tokens()
	b.takenAt = time.Now()
}

// timeFor returns how long the refill of so many tokens takes.
func (b *bucket) timeFor(tokens float64) time.Duration {
	return scale(b.limit.Period, tokens/float64(b.limit.Events))
}

// wait returns the time until the bucket has n tokens.
func (b *bucket) wait(n int) time.Duration { return b.timeFor(max(0, float64(n)-b.tokens())) }

func requireBetween[T int | float64 | time.Duration](t *testing.T, what string, got, low, high T) {
	t.Helper()
	if got < low || got > high {
		t.Fatalf("%s is %v, want %v to %v", what, got, low, high)
	}
}

// Package ratelimit compares its decisions with a model. This test adds what an HTTP client sees of them.
func TestHeadersAgreeWithOneBucket(t *testing.T) {
	forSeeds(t, 40, func(t *testing.T, w world) {
		model := drawBucket(w.random)
		calls := oneOf(w.random, patterns...)
		pause := model.timeFor(between(w.random, 0.02, 4))
		w.note("%v, burst %d, %s calls every %v", model.limit, model.burst, calls, pause)
		limiter := must(ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: model.limit, Burst: model.burst}))
		handler := ratelimit.Middleware(limiter, ratelimit.ByClientIP, http.NotFoundHandler())
		request := httptest.NewRequest(http.MethodGet, "/", nil)
		for range 300 {
			time.Sleep(calls.pause(w.random, pause))
			response := httptest.NewRecorder()
			handler.ServeHTTP(response, request)
			if response.Code == http.StatusTooManyRequests {
				require.Less(t, model.tokens(), 1+rounding, "tokens at a denial")
				// The header is rounded up to whole seconds.
				after := time.Duration(must(strconv.Atoi(response.Header().Get("Retry-After")))) * time.Second
				requireBetween(t, "Retry-After", after, model.wait(1)-ms, model.wait(1)+time.Second+ms)
			} else {
				require.Greater(t, model.tokens(), 1-rounding, "tokens at an allowed call")
				model.take(1)
			}
			var remaining int
			must(fmt.Sscanf(response.Header().Get("RateLimit"), `"default";r=%d`, &remaining))
			requireBetween(t, "the remaining quota", remaining, int(model.tokens()-rounding), int(model.tokens()+rounding))
		}
	})
}
