package regions

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
)

func (c *cell) remoteLog() (*pubsub.Log, *pubsub.Client) {
	log := must(pubsub.OpenLog(c.t.TempDir(), pubsub.LogConfig{Logger: c.logger()}))
	c.closeLater(log.Close)
	must(pubsub.Serve(c.join("broker"), log))
	return log, must(pubsub.Connect(c.join("worker"), "broker"))
}

func logAppend(c *cell) operation {
	_, client := c.remoteLog()
	return func(ctx context.Context, i int) error { return errOf(client.Append(ctx, "t", "", c.body(i))) }
}

func logReceive(inGroup bool) func(*cell) operation {
	return func(c *cell) operation {
		log, client := c.remoteLog()
		got := new(arrivals)
		c.running.Go(func() {
			if inGroup {
				err := client.Consume(c.ctx, "t", pubsub.Group{Name: "g", Concurrent: 100, Logger: c.logger()}, func(_ context.Context, m pubsub.Message) error {
					got.note(m.Value)
					if m.Delivery > 1 {
						c.fault("lost lease", fmt.Sprint(m.Offset))
					}
					return nil
				})
				c.fault("error", fmt.Sprint(err))
				return
			}
			for m, err := range client.Follow(c.ctx, "t", pubsub.Oldest) {
				if err != nil {
					c.fault("error", fmt.Sprint(err))
					return
				}
				got.note(m.Value)
			}
		})
		pause(3 * time.Second)
		return func(ctx context.Context, i int) error {
			return got.wait(ctx, i, errOf(log.Append(ctx, "t", "", c.body(i))))
		}
	}
}

// backlog returns a remote log whose topic "t" has count messages.
func (c *cell) backlog(count int) *pubsub.Client {
	log, client := c.remoteLog()
	records := slices.Repeat([]pubsub.Record{{Value: c.body(0)}}, count)
	for batch := range slices.Chunk(records, min(100, max(500_000/c.size, 1))) {
		must(log.AppendBatch(c.ctx, "t", batch))
	}
	return client
}

// consume returns when some consumers have handled count different messages.
func consume(ctx context.Context, client *pubsub.Client, consumers, handlers, count int) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var mu sync.Mutex
	handled := map[pubsub.Offset]bool{}
	handle := func(_ context.Context, m pubsub.Message) error {
		mu.Lock()
		defer mu.Unlock()
		handled[m.Offset] = true
		if len(handled) == count {
			cancel()
		}
		return nil
	}
	var running sync.WaitGroup
	for range consumers {
		running.Go(func() { _ = client.Consume(ctx, "t", pubsub.Group{Name: "g", Concurrent: handlers}, handle) })
	}
	running.Wait()
	if len(handled) < count {
		return fmt.Errorf("%d of %d messages were handled", len(handled), count)
	}
	return nil
}

// The link carries the backlog in 16 s. With eight at a time, each message takes 6.4 s, which is
// within the default lease.
func TestConsumersThatShareALinkMakeProgress(t *testing.T) {
	onCell(t, link{70 * ms, 10}, 1e6, func(c *cell) {
		client := c.backlog(20)
		require.NoError(c.t, within(time.Minute, func(ctx context.Context) error { return consume(ctx, client, 8, 1, 20) }))
	})
}

// One page takes slightly longer than the round trip. With one page at a time, the consumer is hardly
// faster than the load, and keeps the backlog of its first dial.
func TestConsumerCatchesUpIfAPageTakesOneRoundTrip(t *testing.T) {
	i := slices.IndexFunc(protocols, func(p protocol) bool { return p.name == "log-consume" })
	runCell(t, "", protocols[i], 26_696, link{187 * ms, 10})
}
