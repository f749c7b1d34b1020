package lb_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

// withSuspect returns a balancer with RoundRobin, whose backend b0 has just been ejected.
func withSuspect(t *testing.T, c *clock, all ...lb.Backend) *lb.Balancer {
	b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}, Now: c.now, Seed: 1, DisableSlowStart: true}, all...)
	fail(t, b, "b0", 5)
	require.Equal(t, lb.Ejected, status(t, b, "b0").State)
	return b
}

// countFailures makes calls with a gap between them. The broken backends fail theirs.
func countFailures(t *testing.T, b *lb.Balancer, c *clock, calls int, gap time.Duration, broken ...string) (failures int) {
	errs := map[string]error{}
	for _, name := range broken {
		errs[name] = errService
	}
	for range calls {
		c.advance(gap)
		p := pick(t, b, lb.Request{})
		err := errs[p.Backend().Name]
		if p.Done(err); err != nil {
			failures++
		}
	}
	return failures
}

func TestBrokenBackendsGetFewCallsAndReturnSoon(t *testing.T) {
	for _, gap := range []time.Duration{10 * time.Millisecond, time.Second} {
		t.Run(gap.String(), func(t *testing.T) {
			c := newClock()
			b := withSuspect(t, c, backends(3)...)
			require.Less(t, countFailures(t, b, c, 3000, gap, "b0", "b1"), 150, "of 3,000 calls")
			countFailures(t, b, c, 110, gap)
			require.Equal(t, 3, b.Stats().Available)
		})
	}
}

func TestHangingPrimaryGetsOneCallAfterEachPause(t *testing.T) {
	c := newClock()
	b := withSuspect(t, c, lb.Backend{Name: "b0"}, lb.Backend{Name: "backup", Priority: 1})
	c.advance(50 * time.Millisecond)
	probe := pick(t, b, lb.Request{})
	require.Equal(t, "b0", probe.Backend().Name)
	require.Equal(t, map[string]int{"backup": 100}, countCalls(t, b, 100))
	probe.Done(nil)
	require.Equal(t, map[string]int{"b0": 100}, countCalls(t, b, 100))
}

func TestOnlyAFirstAttemptIsAProbe(t *testing.T) {
	for _, policy := range policies() {
		t.Run(fmt.Sprint(policy), func(t *testing.T) {
			c := newClock()
			b := newBalancer(t, lb.Config{Policy: policy, Now: c.now, Seed: 1, DisableSlowStart: true}, backends(3)...)
			for range 5 {
				p := pickInNewRequest(t, b, "b0")
				p.Done(errNoRoute)
			}
			request := lb.Request{Tried: new(lb.Tried)}
			first := pick(t, b, request)
			first.Done(errService)
			c.advance(time.Minute)
			for attempt := range 5 {
				retry := pick(t, b, request)
				require.NotEqual(t, "b0", retry.Backend().Name)
				require.True(t, attempt > 0 || retry.Backend() != first.Backend(), "an untried backend comes first")
				retry.Done(context.Canceled)
			}
			require.Equal(t, 1, status(t, b, "b0").Ejections, "the probe is still due")
		})
	}
}

func TestRetryIsAProbeIfNoOtherBackendIsInUse(t *testing.T) {
	c := newClock()
	b := withSuspect(t, c, lb.Backend{Name: "b0"}, lb.Backend{Name: "backup", Priority: 1})
	request := lb.Request{Tried: new(lb.Tried)}
	p := pick(t, b, request)
	p.Done(errService)
	c.advance(time.Second)
	p = pick(t, b, request)
	require.Equal(t, "b0", p.Backend().Name)
}

func TestBackendThatWasAloneForAWhileIsEjectedAgain(t *testing.T) {
	c := newClock()
	b := withSuspect(t, c, backends(2)...)
	b.Remove("b1")
	countFailures(t, b, c, 10, time.Second, "b0")
	require.NoError(t, b.Set(backends(2)...))
	require.Less(t, countFailures(t, b, c, 1000, 10*time.Millisecond, "b0"), 30)
}

func TestIdleForShowsThatAnEjectionWaitsForACall(t *testing.T) {
	c := newClock()
	b := withSuspect(t, c, backends(2)...)
	countFailures(t, b, c, 500, time.Second, "b0")
	for countFailures(t, b, c, 1, time.Second, "b0") == 0 {
		continue // until a pause begins
	}
	countFailures(t, b, c, 5, time.Second)
	require.Zero(t, status(t, b, "b0").IdleFor)
	c.advance(time.Hour)
	require.Equal(t, time.Hour, status(t, b, "b0").IdleFor)

	require.NoError(t, b.Drain("b1")) // ends the pause without a probe
	c.advance(time.Minute)
	require.Equal(t, lb.Available, status(t, b, "b0").State)
	require.Equal(t, time.Minute, status(t, b, "b0").IdleFor)
	countCalls(t, b, 1)
	require.Zero(t, status(t, b, "b0").IdleFor)
}

// A streamServer answers each request with a stream. Only b0 has the given status and body.
type streamServer struct {
	status int
	body   io.Reader
	calls  int // of b0
}

func (s *streamServer) RoundTrip(r *http.Request) (*http.Response, error) {
	resp := &http.Response{StatusCode: http.StatusOK, ContentLength: -1, Request: r, Body: io.NopCloser(strings.NewReader("news"))}
	if r.URL.Host == "b0" {
		s.calls++
		resp.StatusCode, resp.Body = s.status, io.NopCloser(s.body)
	}
	return resp, nil
}

func TestOnlyAWorkingStreamBringsABackendBack(t *testing.T) {
	for name, tt := range map[string]struct {
		server   streamServer
		ends     bool
		min, max int
	}{
		"endless":    {streamServer{status: http.StatusOK, body: strings.NewReader("news")}, false, 240, 260},
		"breaks off": {streamServer{status: http.StatusOK, body: iotest.ErrReader(io.ErrUnexpectedEOF)}, true, 1, 35},
		"status 503": {streamServer{status: http.StatusServiceUnavailable, body: strings.NewReader("")}, true, 1, 35},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClock()
			client := lb.RoundTripper(withSuspect(t, c, backends(4)...), "service", &tt.server)
			for range 1000 {
				c.advance(time.Second)
				req, err := http.NewRequest(http.MethodGet, "http://service/", nil)
				require.NoError(t, err)
				resp, err := client.RoundTrip(req)
				require.NoError(t, err)
				t.Cleanup(func() { resp.Body.Close() })
				if tt.ends {
					_, _ = io.Copy(io.Discard, resp.Body)
					resp.Body.Close()
				}
			}
			require.GreaterOrEqual(t, tt.server.calls, tt.min)
			require.LessOrEqual(t, tt.server.calls, tt.max)
		})
	}
}

func TestProbesMoveNoOtherKeys(t *testing.T) {
	for _, policy := range []lb.Policy{lb.Maglev{}, lb.ConsistentHash{}} {
		t.Run(fmt.Sprint(policy), func(t *testing.T) {
			c := newClock()
			b := newBalancer(t, lb.Config{Policy: policy, Now: c.now, Seed: 1}, backends(10)...)
			owners := map[string]string{}
			for i := range 5000 {
				c.advance(5 * time.Millisecond)
				key := strconv.Itoa(i % 500)
				p := pick(t, b, lb.Request{Key: key})
				if name := p.Backend().Name; name == "b0" {
					p.Done(errService)
				} else {
					p.Done(nil)
					require.Contains(t, []string{"", name}, owners[key], "key %s", key)
					owners[key] = name
				}
			}
			require.Greater(t, status(t, b, "b0").Ejections, 10)
		})
	}
}

func TestKeysOfAnEjectedBackendDoNotAllocate(t *testing.T) {
	b := newBalancer(t, lb.Config{Policy: lb.Maglev{}, Now: newClock().now}, backends(3)...)
	for range 5 {
		p := pick(t, b, lb.Request{Key: "user"})
		p.Done(errService)
	}
	require.Equal(t, 2, b.Stats().Available)
	require.Zero(t, testing.AllocsPerRun(100, func() {
		p, _ := b.Pick(lb.Request{Key: "user"})
		p.Done(nil)
	}))
}

func TestFailuresAfterAReturnSendCallsToTheBackup(t *testing.T) {
	for name, tt := range map[string]struct {
		after time.Duration
		want  int
	}{
		"just returned": {time.Second, 4},
		"scattered":     {10 * time.Second, 0},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClock()
			b := withSuspect(t, c, lb.Backend{Name: "b0"}, lb.Backend{Name: "backup", Priority: 1})
			countFailures(t, b, c, 1, time.Second)
			require.Equal(t, 1, countFailures(t, b, c, 1, tt.after, "b0"))
			require.Equal(t, tt.want, countCalls(t, b, 20)["backup"])
		})
	}
}

func TestFailureOfTheBackupEndsItsExtraCalls(t *testing.T) {
	c := newClock()
	b := withSuspect(t, c, lb.Backend{Name: "b0"}, lb.Backend{Name: "backup", Priority: 1})
	countFailures(t, b, c, 1, time.Second)
	require.Equal(t, 2, countFailures(t, b, c, 2, 0, "b0", "backup"))
	require.Equal(t, map[string]int{"b0": 20}, countCalls(t, b, 20))
}
