package retry_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/retry"
)

func requireUnknownOutcome(t *testing.T, w *httptest.ResponseRecorder) {
	t.Helper()
	require.Equal(t, http.StatusConflict, w.Code)
	require.Contains(t, w.Body.String(), "its outcome is unknown")
	require.Empty(t, w.Header().Get("Retry-After"))
}

func refuse(w http.ResponseWriter) {
	w.Header().Set("Retry-After", "1")
	w.WriteHeader(http.StatusServiceUnavailable)
}

// postWithDeadline sends a request that has 5 s, and survives a panic as net/http does.
func postWithDeadline(t *testing.T, h http.Handler) *httptest.ResponseRecorder {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	defer func() { _ = recover() }()
	return post(ctx, h, "k", "tea")
}

func TestUnknownOutcomeRunsAgainOnlyIfKeepAllowsIt(t *testing.T) {
	failures := map[string]http.HandlerFunc{
		"panic":                func(http.ResponseWriter, *http.Request) { panic("bug") },
		"panic after a status": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(201); panic("bug") },
		"late silence":         func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() },
		"late 500":             func(w http.ResponseWriter, r *http.Request) { <-r.Context().Done(); w.WriteHeader(500) },
		"late 503":             func(w http.ResponseWriter, r *http.Request) { <-r.Context().Done(); w.WriteHeader(503) },
		"late Retry-After without a status": func(w http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			w.Header().Set("Retry-After", "5")
		},
		"timeout inside": http.TimeoutHandler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
			time.Sleep(3 * time.Second)
		}), time.Second, "").ServeHTTP,
		"Retry-After too late": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(503); w.Header().Set("Retry-After", "1") },
	}
	for _, status := range []int{408, 502, 503, 504} {
		failures[strconv.Itoa(status)] = answerWith(status).serve
	}
	for name, fail := range failures {
		for _, safeToRepeat := range []bool{false, true} {
			for place, newStore := range map[string]func() retry.Store{"memory": func() retry.Store { return nil }, "Store": sharedStore} {
				t.Run(fmt.Sprint(name, "/", place, "/", safeToRepeat), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						config := retry.DeduplicateConfig{Store: newStore()}
						if safeToRepeat {
							config.Keep = func(status int) bool { return status < 400 }
						}
						s := &shop{serve: fail}
						d := deduplicate(t, s, config)
						postWithDeadline(t, d)
						time.Sleep(23 * time.Hour)
						s.serve = nil
						again := post(t.Context(), d, "k", "tea")
						if safeToRepeat {
							require.Equal(t, "order 2: tea", again.Body.String())
							return
						}
						requireUnknownOutcome(t, again)
						require.EqualValues(t, 1, s.orders.Load())
						require.EqualValues(t, 1, d.Stats().Conflicts)
						require.Zero(t, d.Stats().Replayed)
					})
				})
			}
		}
	}
}

func TestRetryAfterOfAnOuterHandlerFreesNoKey(t *testing.T) {
	d := deduplicate(t, answerWith(http.StatusBadGateway), retry.DeduplicateConfig{})
	post(t.Context(), http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Retry-After", "1")
		d.ServeHTTP(w, r)
	}), "k", "tea")
	requireUnknownOutcome(t, post(t.Context(), d, "k", "tea"))
}

func TestRequestWhoseDeadlineHasPassedKeepsItsKeyFree(t *testing.T) {
	d := deduplicate(t, &shop{}, retry.DeduplicateConfig{Store: sharedStore()})
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	require.Equal(t, "1", post(ctx, d, "k", "tea").Header().Get("Retry-After"))
	require.Equal(t, "order 1: tea", post(t.Context(), d, "k", "tea").Body.String())
}

func TestFullBulkheadInsideFreesTheKey(t *testing.T) {
	guard, err := breaker.NewBulkhead(breaker.BulkheadConfig{Concurrent: 1, DisableWaiting: true})
	require.NoError(t, err)
	d := deduplicate(t, breaker.Middleware(guard, &shop{}), retry.DeduplicateConfig{})
	permit, err := guard.Acquire(t.Context())
	require.NoError(t, err)
	require.Equal(t, http.StatusServiceUnavailable, post(t.Context(), d, "k", "tea").Code)
	permit.Report(breaker.Success)
	require.Equal(t, "order 1: tea", post(t.Context(), d, "k", "tea").Body.String())
}

// A server puts a request aside, and sends it through its handlers again with the first context.
func TestRepeatWithTheContextOfAnEndedRequestIsReplayed(t *testing.T) {
	for _, passes := range []int{1, 2} {
		t.Run(fmt.Sprint(passes, " passes"), func(t *testing.T) {
			var later context.Context
			s := &shop{serve: func(_ http.ResponseWriter, r *http.Request) { later = context.WithoutCancel(r.Context()) }}
			d, h := newDeduplicator(t, retry.DeduplicateConfig{}), http.Handler(s)
			for range passes {
				h = d.Middleware(h)
			}
			post(t.Context(), h, "k", "tea")
			require.Equal(t, "true", post(later, h, "k", "tea").Header().Get(retry.ReplayedHeader))
			require.EqualValues(t, 1, s.orders.Load())
		})
	}
}

func TestRepeatWithTheContextOfARefusedRequestAndARetryRunOnce(t *testing.T) {
	var later context.Context
	s := &shop{serve: func(w http.ResponseWriter, r *http.Request) {
		later = context.WithoutCancel(r.Context())
		refuse(w)
	}}
	d := deduplicate(t, s, retry.DeduplicateConfig{})
	post(t.Context(), d, "k", "tea")
	s.serve = nil
	require.Equal(t, "order 2: tea", post(later, d, "k", "tea").Body.String())
	require.Equal(t, "order 2: tea", post(t.Context(), d, "k", "tea").Body.String())
}

// An outageStore fails for some time from one of its calls on.
type outageStore struct {
	retry.Store
	from   int64 // the number of the call
	length time.Duration
	kind   string
	calls  atomic.Int64
	end    atomic.Pointer[time.Time]
}

var outageKinds = []string{"refuses", "loses an answer", "stalls", "applies late"}

// call runs apply as the outage allows.
func (s *outageStore) call(ctx context.Context, apply func()) error {
	if s.calls.Add(1) == s.from {
		end := time.Now().Add(s.length)
		s.end.Store(&end)
		if s.kind == "loses an answer" {
			apply()
			return errors.New("connection reset")
		}
	}
	if end := s.end.Load(); end != nil && time.Now().Before(*end) {
		if s.kind == "refuses" || s.kind == "loses an answer" {
			return errors.New("connection refused")
		}
		select {
		case <-time.After(time.Until(*end)):
		case <-ctx.Done():
			if s.kind == "applies late" {
				time.AfterFunc(time.Until(*end), apply)
			}
			return ctx.Err()
		}
	}
	apply()
	return nil
}

func (s *outageStore) Claim(ctx context.Context, key string, claim []byte, lease time.Duration) ([]byte, error) {
	var current []byte
	if err := s.call(ctx, func() { current, _ = s.Store.Claim(ctx, key, claim, lease) }); err != nil {
		return nil, err
	}
	return current, nil
}

func (s *outageStore) Replace(ctx context.Context, key string, old, value []byte, ttl time.Duration) (bool, error) {
	var replaced bool
	if err := s.call(ctx, func() { replaced, _ = s.Store.Replace(ctx, key, old, value, ttl) }); err != nil {
		return false, err
	}
	return replaced, nil
}

// The handler uses the same database as the Store. It prepares for 4 s, and then pays. A client
// alternates between two servers until it gets another status than 503.
func TestOutageOfTheDatabaseUsesUpNoKeyBeforeThePayment(t *testing.T) {
	for _, kind := range outageKinds {
		for _, length := range []time.Duration{0, 5 * time.Second, 15 * time.Second, 30 * time.Second} {
			for from := range int64(6) {
				t.Run(fmt.Sprint(kind, "/", length, "/call ", from+1), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						store := &outageStore{Store: sharedStore(), from: from + 1, length: length, kind: kind}
						var payments atomic.Int64
						pay := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
							time.Sleep(4 * time.Second)
							if store.call(r.Context(), func() {}) != nil {
								refuse(w)
								return
							}
							payments.Add(1)
							w.WriteHeader(http.StatusCreated)
						})
						config := retry.DeduplicateConfig{Store: store}
						servers := []*deduplicated{deduplicate(t, pay, config), deduplicate(t, pay, config)}
						w := postWithDeadline(t, servers[0])
						for attempt := 1; w.Code == http.StatusServiceUnavailable && attempt < 1000; attempt++ {
							time.Sleep(300 * time.Millisecond)
							w = postWithDeadline(t, servers[attempt%2])
						}
						require.Equal(t, http.StatusCreated, w.Code, w.Body)
						time.Sleep(time.Hour)
						store.from = 0
						if again := postWithDeadline(t, servers[1]); again.Code != http.StatusCreated {
							require.Greater(t, length, 10*time.Second, "only an outage beyond the lease loses a response")
							requireUnknownOutcome(t, again)
						}
						require.EqualValues(t, 1, payments.Load())
						require.Zero(t, servers[0].Stats().Buffered+servers[1].Stats().Buffered)
					})
				})
			}
		}
	}
}

func TestServerStopsTryingToFreeAKeyAfterTenLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &outageStore{Store: sharedStore(), from: 3, length: time.Hour, kind: "refuses"}
		d := deduplicate(t, &shop{serve: func(w http.ResponseWriter, _ *http.Request) { refuse(w) }}, retry.DeduplicateConfig{Store: store})
		post(t.Context(), d, "k", "tea")
		time.Sleep(99 * time.Second)
		require.Positive(t, d.Stats().Buffered)
		time.Sleep(3 * time.Second)
		require.Zero(t, d.Stats().Buffered)
		calls := store.calls.Load()
		time.Sleep(time.Hour)
		require.Equal(t, calls, store.calls.Load())
		requireUnknownOutcome(t, post(t.Context(), d, "k", "tea"))
	})
}

// A slowStore lets another request in before the first claim becomes a lasting one.
type slowStore struct {
	retry.Store
	before func()
}

func (s slowStore) Replace(ctx context.Context, key string, old, value []byte, ttl time.Duration) (bool, error) {
	if strings.Contains(string(value), "RunsUntil") {
		s.before()
	}
	return s.Store.Replace(ctx, key, old, value, ttl)
}

func TestHandlerDoesNotBeginAfterItsClaimWasTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, s := sharedStore(), &shop{}
		other := deduplicate(t, s, retry.DeduplicateConfig{Store: store})
		paused := deduplicate(t, s, retry.DeduplicateConfig{Store: slowStore{store, func() { post(t.Context(), other, "k", "tea") }}})
		require.Equal(t, http.StatusServiceUnavailable, post(t.Context(), paused, "k", "tea").Code)
		require.Equal(t, "order 1: tea", post(t.Context(), paused, "k", "tea").Body.String())
	})
}

// A tenantStore counts the calls whose context lacks the tenant of the request.
type tenantStore struct {
	retry.Store
	withoutTenant atomic.Int64
}

type tenantKey struct{}

func (s *tenantStore) Replace(ctx context.Context, key string, old, value []byte, ttl time.Duration) (bool, error) {
	if ctx.Value(tenantKey{}) == nil {
		s.withoutTenant.Add(1)
	}
	return s.Store.Replace(ctx, key, old, value, ttl)
}

func TestStoreGetsTheValuesOfTheRequestWhenAKeyIsFreedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &tenantStore{Store: &outageStore{Store: sharedStore(), from: 3, length: 30 * time.Second, kind: "refuses"}}
		s := &shop{serve: func(w http.ResponseWriter, _ *http.Request) { refuse(w) }}
		d := deduplicate(t, s, retry.DeduplicateConfig{Store: store})
		ctx := context.WithValue(t.Context(), tenantKey{}, "a")
		post(ctx, d, "k", "tea")
		time.Sleep(time.Minute)
		s.serve = nil
		require.Equal(t, "order 2: tea", post(ctx, d, "k", "tea").Body.String())
		require.Zero(t, store.withoutTenant.Load())
	})
}

// The first server has lost its key, and still tries to free it when the second one has taken it.
func TestServerDoesNotFreeTheKeyOfAnotherRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := sharedStore()
		cutOff := &outageStore{Store: store, from: 2, length: 30 * time.Second, kind: "refuses"}
		s := &shop{takes: time.Minute}
		first, second := deduplicate(t, s, retry.DeduplicateConfig{Store: cutOff}), deduplicate(t, s, retry.DeduplicateConfig{Store: store})
		require.Equal(t, http.StatusServiceUnavailable, post(t.Context(), first, "k", "tea").Code)
		go post(t.Context(), second, "k", "tea")
		synctest.Wait()
		require.Positive(t, first.Stats().Buffered, "the first server is still trying")
		require.Equal(t, "order 1: tea", post(t.Context(), second, "k", "tea").Body.String())
		require.Zero(t, first.Stats().Buffered)
		require.EqualValues(t, 1, s.orders.Load())
	})
}
