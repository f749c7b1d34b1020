package pubsub_test

import (
	"context"
	"flag"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

// hookReceivers runs the code of Example_webhooks. Only the host "faulty" can fail.
type hookReceivers struct {
	*site
	urls   map[string]string
	answer func(*http.Request) (status int, retryAfter string)

	mu       sync.Mutex
	accepted map[string][]string // the ids, by receiver
	appended []string
}

func withHookReceivers(t *testing.T, test func(*testing.T, *hookReceivers)) {
	withSite(t, func(t *testing.T, s *site) {
		s.stop()
		s.config = hookLogConfig()
		s.config.SegmentSize, s.config.MaxDeadLetters = 64<<10, 25
		s.start()
		urls := map[string]string{"faulty": "http://faulty", "healthy": "http://healthy"}
		test(t, &hookReceivers{site: s, urls: urls, accepted: map[string][]string{}})
	})
}

func (h *hookReceivers) RoundTrip(req *http.Request) (*http.Response, error) {
	status, retryAfter := http.StatusOK, ""
	if req.URL.Host == "faulty" {
		status, retryAfter = h.answer(req)
	}
	if err := req.Context().Err(); err != nil {
		return nil, err
	}
	if status == http.StatusOK {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.accepted[req.URL.Host] = append(h.accepted[req.URL.Host], req.Header.Get("Webhook-Id"))
	}
	return &http.Response{StatusCode: status, Header: http.Header{"Retry-After": {retryAfter}}, Body: http.NoBody}, nil
}

// addEvents appends 20 events for each receiver.
func (h *hookReceivers) addEvents() {
	for range 20 {
		id := fmt.Sprint(len(h.appended))
		h.appended = append(h.appended, id)
		for _, key := range []string{"faulty", "healthy"} {
			require.NoError(h.T(), queueHook(context.Background(), h.log, key, id, nil))
		}
	}
}

func (h *hookReceivers) deliverFor(d time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	defer time.AfterFunc(d, cancel).Stop()
	send := postHook(&http.Client{Transport: h}, h.urls)
	require.NoError(h.T(), deliverHooks(ctx, h.log, send))
}

func (h *hookReceivers) requireAllInOrder(receiver string) {
	h.T().Helper()
	var want []string
	for _, id := range h.appended {
		want = append(want, receiver+"/"+id)
	}
	require.Equal(h.T(), want, h.accepted[receiver])
}

func TestRecipeWebhooksOutlastAFaultOfAMinute(t *testing.T) {
	for name, fault := range map[string]struct {
		status     int // 0 for no answer
		retryAfter string
		pause      time.Duration
	}{
		"Retry-After of 0":           {status: 429, retryAfter: "0"},
		"Retry-After of a Unix time": {status: 503, retryAfter: "1799000000", pause: 24 * time.Hour},
		"status 500":                 {status: 500},
		"no answer":                  {},
	} {
		t.Run(name, func(t *testing.T) {
			withHookReceivers(t, func(t *testing.T, h *hookReceivers) {
				repair := time.Now().Add(time.Minute)
				h.answer = func(req *http.Request) (int, string) {
					if time.Now().After(repair) {
						return http.StatusOK, ""
					}
					if fault.status == 0 {
						<-req.Context().Done()
					}
					return fault.status, fault.retryAfter
				}
				h.addEvents()
				h.deliverFor(50 * time.Second)
				h.requireAllInOrder("healthy")
				time.Sleep(fault.pause)
				h.deliverFor(4 * time.Minute)
				h.requireAllInOrder("faulty")
				h.requireSettled("hooks", "webhooks", 0)
			})
		})
	}
}

func TestRecipeWebhooksGoOnBesideAReceiverThatIsGone(t *testing.T) {
	withHookReceivers(t, func(t *testing.T, h *hookReceivers) {
		h.answer = func(*http.Request) (int, string) { return http.StatusGone, "" }
		for range 3 {
			h.addEvents()
			h.deliverFor(time.Second)
			h.requireAllInOrder("healthy")
			time.Sleep(71 * time.Hour)
			h.requireSettled("hooks", "webhooks", 20)
			time.Sleep(7 * time.Hour)
		}
		require.Equal(t, 60, must(h.log.Status(t.Context(), "hooks", "webhooks")).ExpiredDeadLetters)
	})
}

var manyReceivers = flag.Bool("pubsub.receivers", false, "check how many failing receivers the recipe for webhooks bears")

// docs/queues.md has this number.
func TestRecipeWebhooksBear9999FailingReceivers(t *testing.T) {
	if !*manyReceivers {
		t.Skip("needs the flag -pubsub.receivers")
	}
	withHookReceivers(t, func(t *testing.T, h *hookReceivers) {
		h.answer = func(*http.Request) (int, string) { return http.StatusInternalServerError, "" }
		failing := make([]pubsub.Record, 9999)
		for i := range failing {
			failing[i].Key = fmt.Sprint("faulty-", i)
			h.urls[failing[i].Key] = "http://faulty"
		}
		must(h.log.AppendBatch(t.Context(), "hooks", failing))
		require.NoError(t, queueHook(t.Context(), h.log, "healthy", "1", nil))
		h.deliverFor(time.Second)
		require.Equal(t, 9999, must(h.log.Status(t.Context(), "hooks", "webhooks")).Unsettled())
		require.Equal(t, []string{"healthy/1"}, h.accepted["healthy"])

		require.NoError(t, queueHook(t.Context(), h.log, "faulty", "2", nil))
		require.NoError(t, queueHook(t.Context(), h.log, "healthy", "2", nil))
		h.deliverFor(time.Second / 10)
		require.Equal(t, []string{"healthy/1"}, h.accepted["healthy"])
		require.True(t, must(h.log.Status(t.Context(), "hooks", "webhooks")).WindowFull)
	})
}
