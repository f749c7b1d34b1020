package ratelimit_test

import (
	"context"
	"math/big"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
)

// A modelKey is the model of one key, and the callers that wait for it. Their tokens have been taken.
type modelKey struct {
	*model
	name    string
	custom  bool
	waiters []*modelWaiter
}

type modelWaiter struct {
	n      int
	cancel context.CancelFunc
	passed atomic.Bool // WaitN has returned nil
}

// wait starts a caller of WaitN.
func (m *modelKey) wait(ctx context.Context, k *ratelimit.Keyed[string], now time.Duration, n int) {
	ctx, cancel := context.WithCancel(ctx)
	w := &modelWaiter{n: n, cancel: cancel}
	go func() { w.passed.Store(k.WaitN(ctx, m.name, n) == nil) }()
	m.waiters = append(m.waiters, w)
	m.add(now, -n)
}

// giveUp cancels the waiter with the index i.
func (m *modelKey) giveUp(now time.Duration, i int) {
	m.waiters[i].cancel()
	m.add(now, m.waiters[i].n)
	m.waiters = slices.Delete(m.waiters, i, i+1)
}

// checkWaiters requires that a waiter has passed if and only if the bucket lacks no more than the tokens
// of the waiters behind it. It removes those that have passed.
func (m *modelKey) checkWaiters(t *testing.T, now time.Duration) {
	m.fill(now)
	tokens := new(big.Rat).Set(m.tokens)
	for _, w := range slices.Backward(m.waiters) {
		require.Equal(t, tokens.Sign() >= 0, w.passed.Load(), "a waiter for key %s at %v", m.name, now)
		tokens.Add(tokens, big.NewRat(int64(w.n), 1))
	}
	m.waiters = slices.DeleteFunc(m.waiters, func(w *modelWaiter) bool { return w.passed.Load() })
}

// Callers take tokens, wait and give up, while keys are charged and refunded, and the limits change.
func TestKeyedAgreesWithModelWithDebtsAndWaiters(t *testing.T) {
	for seed := range uint64(6) {
		runInBubble(t, strconv.FormatUint(seed, 10), func(t *testing.T) {
			random, began := rand.New(rand.NewPCG(seed, 10)), time.Now()
			drawLimit := func() (ratelimit.Limit, int) {
				return ratelimit.Per(2<<random.IntN(4), time.Second), 1 + random.IntN(8)
			}
			limit, burst := drawLimit()
			k := newKeyed(t, ratelimit.KeyedConfig{Limit: limit, Burst: burst})
			keys := []*modelKey{{model: newModel(limit, burst), name: "a"}, {model: newModel(limit, burst), name: "b"}}
			checkWaiters := func() {
				synctest.Wait()
				for _, m := range keys {
					m.checkWaiters(t, time.Since(began))
				}
			}
			for range 500 {
				time.Sleep(time.Duration(random.IntN(8)) * 125 * ms)
				checkWaiters()
				m, now := keys[random.IntN(len(keys))], time.Since(began)
				switch n := 1 + random.IntN(m.burst); random.IntN(12) {
				case 0, 1:
					k.Charge(m.name, 3*n)
					m.add(now, -3*n)
				case 2:
					k.Refund(m.name)
					m.add(now, 1)
				case 3, 4, 5:
					m.wait(t.Context(), k, now, n)
				case 6:
					if len(m.waiters) > 0 {
						m.giveUp(now, random.IntN(len(m.waiters)))
					}
				case 7:
					limit, burst = drawLimit()
					require.NoError(t, k.SetLimit(limit, burst))
					for _, m := range keys {
						if !m.custom {
							m.set(now, limit, burst)
						}
					}
				case 8:
					if m.custom = !m.custom; m.custom {
						limit, burst := drawLimit()
						require.NoError(t, k.SetKeyLimit(m.name, limit, burst))
						m.set(now, limit, burst)
					} else {
						require.NoError(t, k.SetKeyLimit(m.name, ratelimit.Limit{}, 0))
						m.set(now, limit, burst)
					}
				default:
					d := k.Decide(time.Now(), m.name, n)
					require.Equal(t, m.allow(now, n), d.Allowed, "%d tokens of key %s at %v", n, m.name, now)
					require.Equal(t, m.remaining(), d.Remaining, "key %s at %v", m.name, now)
				}
				checkWaiters()
			}
		})
	}
}
