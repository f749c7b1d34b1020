package numbers

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/lb"
)

func newBalancer(c lb.Config) (*lb.Balancer, error) {
	return lb.New(c, lb.Backend{Name: "a"}, lb.Backend{Name: "b"}, lb.Backend{Name: "c"})
}

func lbSubjects() []subject {
	withPolicy := func(p lb.ConsistentHash) (*lb.Balancer, error) { return newBalancer(lb.Config{Policy: p}) }
	withBackend := func(b lb.Backend) (*lb.Balancer, error) {
		return lb.New(lb.Config{Policy: lb.Weighted{}}, b, lb.Backend{Name: "b"})
	}
	return []subject{
		extremes.Subject[lb.Config]{
			Bases:   []lb.Config{{}, {Subset: 2, Clients: 1 << 30}},
			Accepts: acceptedBy(newBalancer),
			Work:    inBubble(func(t *testing.T, c lb.Config) int { return balance(t, must(newBalancer(c))) }),
		},
		extremes.Subject[lb.ConsistentHash]{
			Accepts: acceptedBy(withPolicy),
			Work:    inBubble(func(t *testing.T, p lb.ConsistentHash) int { return balance(t, must(withPolicy(p))) }),
		},
		extremes.Subject[lb.Backend]{
			Bases:   []lb.Backend{{Name: "a"}},
			Accepts: acceptedBy(withBackend),
			Work:    inBubble(func(t *testing.T, b lb.Backend) int { return balance(t, must(withBackend(b))) }),
		},
		extremes.Subject[lb.CheckConfig]{
			Bases:   []lb.CheckConfig{{Check: func(context.Context, lb.Backend) error { return nil }}},
			Accepts: func(c lb.CheckConfig) bool { return starts(lb.StartChecker(must(lb.New(lb.Config{})), c)) },
			Work:    inBubble(useChecker),
		},
		extremes.Subject[lb.ResolveConfig]{
			Bases:   []lb.ResolveConfig{{Resolver: lb.Static{{Name: "a"}, {Name: "b"}}}},
			Accepts: func(c lb.ResolveConfig) bool { return starts(lb.StartWatcher(must(lb.New(lb.Config{})), c)) },
			Work:    inBubble(useWatcher),
		},
		extremes.Subject[lb.ReportConfig]{
			Accepts: func(c lb.ReportConfig) bool { return starts(lb.NewReport(c)) },
			Work:    inBubble(useReport),
		},
	}
}

// balance returns how many calls get a backend while the backend a fails, and after that.
func balance(t *testing.T, b *lb.Balancer) int {
	calls := func(failing string) int {
		return count(100, func(i int) bool {
			pick, err := b.Pick(lb.Request{Key: strconv.Itoa(i)})
			if err != nil {
				return false
			}
			sleep(time.Millisecond)
			if pick.Backend().Name == failing {
				err = errFailed
			}
			pick.Done(err)
			return true
		})
	}
	allowed := calls("a")
	sleep(2 * day)
	allowed += calls("")
	require.Equal(t, b.Stats().Backends, b.Stats().Available, "every ejection ends")
	return allowed
}

func useChecker(_ *testing.T, c lb.CheckConfig) int {
	b := must(newBalancer(lb.Config{}))
	checker := must(lb.StartChecker(b, c))
	defer checker.Close()
	sleep(5 * cmp.Or(c.Interval, time.Minute))
	return b.Stats().Available
}

func useWatcher(t *testing.T, c lb.ResolveConfig) int {
	b := must(lb.New(lb.Config{}))
	watcher := must(lb.StartWatcher(b, c))
	defer watcher.Close()
	require.NoError(t, watcher.Wait(within(t, time.Minute)))
	sleep(5 * cmp.Or(c.Interval, time.Minute))
	return b.Stats().Available
}

func useReport(t *testing.T, c lb.ReportConfig) int {
	report := must(lb.NewReport(c, lb.Dependency{Name: "database", Check: func(ctx context.Context) error { return ctx.Err() }}))
	defer report.Close()
	return count(3, func(int) bool { return answers(t, report.Readiness(), "/") })
}

func answers(t *testing.T, h http.Handler, path string) bool {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequestWithContext(within(t, 10*time.Second), http.MethodGet, path, nil))
	return w.Code == http.StatusOK
}
