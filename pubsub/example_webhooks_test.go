package pubsub_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

// This example sends webhooks. The key of a message is its receiver, so each receiver gets its events in
// order. Each customer is a tenant, so its backlog or its outage does not stop the others. If a customer has
// several receivers, name them like "acme/billing". A webhook is retried for three days, and then is a dead
// letter for three more. If the process serves admin.Queue, this command sends the dead letters of a
// repaired receiver again. One that is older than three days gets a single attempt.
//
//	parley queue redeliver hooks webhooks -message-key acme
//
// A crash can repeat a webhook, so the receiver gets an ID by which it can tell. If your customers choose
// the URLs, give the client a Transport that cannot reach your own network.
func Example_webhooks() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	throttled := false
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !throttled {
			throttled = true
			w.Header().Set("Retry-After", "0")
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		fmt.Printf("%s: %s\n", r.Header.Get("Webhook-Id"), must(io.ReadAll(r.Body)))
		stop() // only to end the example
	}))
	defer receiver.Close()
	dir := must(os.MkdirTemp("", "queue"))
	defer os.RemoveAll(dir)

	log, err := pubsub.OpenLog(dir, hookLogConfig())
	if err != nil {
		panic(err)
	}
	defer log.Close()
	if err := queueHook(ctx, log, "acme", "event-17", []byte(`{"invoice":"paid"}`)); err != nil {
		panic(err)
	}
	send := postHook(http.DefaultClient, map[string]string{"acme": receiver.URL})
	if err := deliverHooks(ctx, log, send); err != nil {
		panic(err)
	}
	// Output: acme/event-17: {"invoice":"paid"}
}

// hookLogConfig keeps receivers that are gone from reaching MaxDeadLetters, up to about three dead letters
// a second.
func hookLogConfig() pubsub.LogConfig {
	return pubsub.LogConfig{MaxAge: 7 * 24 * time.Hour, MaxDeadLetterAge: 72 * time.Hour}
}

// queueHook stores an event for one receiver, and is safe to repeat for 10 minutes. The ID has the receiver,
// because one event can go to several. It can have 256 bytes.
func queueHook(ctx context.Context, log pubsub.Broker, receiver, event string, body []byte) error {
	_, err := log.Append(ctx, "hooks", receiver, body, pubsub.ID(receiver+"/"+event))
	return err
}

// postHook returns a handler that sends a message to the URL of its key.
func postHook(client *http.Client, urls map[string]string) pubsub.Handler {
	return func(ctx context.Context, m pubsub.Message) error {
		ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodPost, urls[m.Key], bytes.NewReader(m.Value))
		if err != nil { // its text has the URL, which can be a secret
			return retry.Permanent(errors.New("the URL of the receiver is invalid"))
		}
		req.Header.Set("Content-Type", "application/json")
		req.Header.Set("Webhook-Id", m.Headers["parley.id"])
		return retry.CheckResponse(client.Do(req)) // 429 and 503 wait for Retry-After. Most 4xx make dead letters.
	}
}

// deliverHooks runs until ctx ends. It limits the retries by the age of the message, because the messages of
// a key use up their deliveries one after another, and a receiver that is down would fill the topic meanwhile.
// The age of a scheduled message counts from its due time.
//
// A consumer with other settings applies its own MaxDeliveries, so redeliver the dead letters after the
// rollout of these.
func deliverHooks(ctx context.Context, log pubsub.Broker, send pubsub.Handler) error {
	group := pubsub.Group{
		Name: "webhooks", Concurrent: 16, Grace: 20 * time.Second,
		// On JetStream, set Fair in place of these two.
		TenantSeparator: "/", MaxPerTenant: 8,
		// After a repair, a key waits for up to Max.
		Backoff: retry.Exponential{Initial: 100 * time.Millisecond, Max: 10 * time.Minute, Jitter: retry.EqualJitter},
		// Three days take fewer than 900 deliveries. The limit is for a message that crashes its process.
		MaxDeliveries: 1000,
	}
	err := log.Consume(ctx, "hooks", group, func(ctx context.Context, m pubsub.Message) error {
		err := send(ctx, m) // before the check of the age, so that a redelivered dead letter gets an attempt

		due, _ := time.Parse(time.RFC3339, m.Headers["parley.deliver-at"]) // zero without DeliverAt
		if err != nil && min(time.Since(m.Time), time.Since(due)) > 72*time.Hour {
			return retry.Permanent(err)
		}
		return err
	})
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}
