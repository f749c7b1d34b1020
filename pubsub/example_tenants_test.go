package pubsub_test

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/parley-go/parley/pubsub"
)

// The tenant of a message is its key up to the separator. One tenant has appended 1,000 jobs, and the
// later job of another does not wait for them.
func ExampleGroup_tenants() {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	dir := must(os.MkdirTemp("", "queue"))
	defer os.RemoveAll(dir)
	log := must(pubsub.OpenLog(dir, pubsub.LogConfig{}))
	defer log.Close()

	backlog := make([]pubsub.Record, 1000)
	for i := range backlog {
		backlog[i].Key = fmt.Sprint("globex/", i)
	}
	must(log.AppendBatch(ctx, "jobs", backlog))
	jobID, job := "17", []byte("send the invoice")
	_, err := log.Append(ctx, "jobs", "acme/"+jobID, job) // the tenant is "acme"
	if err != nil {
		panic(err)
	}

	group := pubsub.Group{Name: "send", Concurrent: 16, TenantSeparator: "/", MaxPerTenant: 8}
	err = log.Consume(ctx, "jobs", group, func(ctx context.Context, m pubsub.Message) error {
		if m.Key != "acme/17" {
			<-ctx.Done() // a long job
			return ctx.Err()
		}
		fmt.Printf("%s: %s\n", m.Key, m.Value)
		stop() // only to end the example
		return nil
	})
	if !errors.Is(err, context.Canceled) {
		panic(err)
	}
	// Output: acme/17: send the invoice
}
