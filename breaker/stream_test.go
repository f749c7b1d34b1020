package breaker_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
)

func TestStreamIsJudgedByItsFirstAnswer(t *testing.T) {
	large := strings.Repeat("x", 5000)
	for name, test := range map[string]struct {
		begin func(http.ResponseWriter)
		want  breaker.State
	}{
		"flush":    {func(w http.ResponseWriter) { w.(http.Flusher).Flush() }, breaker.Closed},
		"download": {func(w http.ResponseWriter) { _, _ = io.CopyN(w, strings.NewReader(large), 5000) }, breaker.Closed},
		"failure":  {func(w http.ResponseWriter) { http.Error(w, large, 500) }, breaker.Open},
		"buffered": {func(w http.ResponseWriter) { _, _ = io.WriteString(w, "x") }, breaker.HalfOpen},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, pool := open(t, breaker.Config{}), newBulkhead(t, breaker.BulkheadConfig{Concurrent: 1, DisableWaiting: true})
			time.Sleep(time.Minute)
			handler := breaker.Middleware(b, breaker.Middleware(pool, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				test.begin(w)
				<-r.Context().Done()
			})))
			go handler.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), "GET", "/", nil))
			synctest.Wait()
			require.Equal(t, test.want, b.State(), name)
			require.ErrorIs(t, do(t, pool, 1, succeed), breaker.ErrFull, name)
		})
	}
}

func TestAnsweredStreamIsNotSlowAndKeepsItsSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBreaker(t, breaker.Config{WindowCalls: 1, SlowAfter: time.Second})
		pool := newBulkhead(t, breaker.BulkheadConfig{Concurrent: 1, DisableWaiting: true})
		for guard, whileRunning := range map[breaker.Guard]error{b: nil, pool: breaker.ErrFull} {
			permit := acquire(t, guard)
			permit.Answered()
			time.Sleep(time.Hour)
			require.ErrorIs(t, do(t, guard, 1, succeed), whileRunning)
			permit.Done(t.Context(), errService)
			require.NoError(t, do(t, guard, 1, succeed))
		}
	})
}
