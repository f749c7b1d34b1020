package main

import (
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// A stallingDatabase answers nothing for 15 s. It applies each commit that it has received, also if
// the caller has left.
type stallingDatabase struct {
	stallsAt time.Time

	mu      sync.Mutex
	commits map[string]int // by user
}

func (d *stallingDatabase) exec(ctx context.Context, statement string) error {
	if statement == "COMMIT" {
		d.mu.Lock()
		d.commits[ctx.Value(userKey{}).(string)]++
		d.mu.Unlock()
	}
	takes := 50 * time.Millisecond
	if stalled := time.Since(d.stallsAt); stalled >= 0 {
		takes += max(0, 15*time.Second-stalled)
	}
	select {
	case <-time.After(takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// payUntilAnswered repeats a payment after each 503, and returns the last status.
func payUntilAnswered(router http.Handler, user string) (status int) {
	for range 100 {
		r, w := httptest.NewRequest(http.MethodPost, "/api/payments", nil), httptest.NewRecorder()
		r.Header.Set("X-User-Id", user)
		r.Header.Set(retry.KeyHeader, "k")
		router.ServeHTTP(w, r)
		if status = w.Code; status != http.StatusServiceUnavailable {
			break
		}
		time.Sleep(time.Second)
	}
	return status
}

func TestStallOfTheDatabaseUsesUpNoKeyBeforeItsCommit(t *testing.T) {
	defer log.SetOutput(log.Writer())
	log.SetOutput(io.Discard)
	for name, newRouter := range routers {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const payments = 500
				g, err := newGuards()
				require.NoError(t, err)
				db := &stallingDatabase{stallsAt: time.Now().Add(2010 * time.Millisecond), commits: map[string]int{}}
				router := newRouter(&service{guards: g, db: db.exec})
				var statuses [payments]int
				var customers sync.WaitGroup
				for i := range statuses {
					customers.Go(func() { statuses[i] = payUntilAnswered(router, fmt.Sprint(i)) })
					time.Sleep(40 * time.Millisecond)
				}
				customers.Wait()
				counts := map[int]int{}
				for i, status := range statuses {
					assert.Equal(t, 1, db.commits[fmt.Sprint(i)], "commits of customer %d, who has got status %d", i, status)
					counts[status]++
				}
				// The stall, or the deadline just after it, has interrupted the commits of a few customers.
				require.Positive(t, counts[http.StatusConflict])
				require.Equal(t, payments, counts[http.StatusCreated]+counts[http.StatusConflict])
				t.Log("customers by status:", counts)
			})
		})
	}
}
