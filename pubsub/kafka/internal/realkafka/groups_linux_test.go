package realkafka

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

// Kafka removes no silent member of this group before the test has run out of patience.
var longSessions = pubsub.Group{Concurrent: 8, Lease: 5 * time.Minute, Grace: 5 * time.Minute}

func (o *topic) hasMember(c *consumer) bool {
	return slices.ContainsFunc(o.describe().Members, func(m kmsg.DescribeGroupsResponseGroupMember) bool { return m.ClientID == c.id })
}

func (o *topic) checkLeaves(c *consumer) {
	began := time.Now()
	require.ErrorIs(o.t, c.stop(), context.Canceled)
	o.t.Logf("the stop has taken %v", time.Since(began))
	await(o.t, "the member has left", func() bool { return !o.hasMember(c) })
}

func TestAConsumerLeavesAGroupThatItHasJustStarted(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 1)
	c := o.start(longSessions, nil)
	await(t, "the consumer is joining", func() bool { return o.hasMember(c) })
	o.checkLeaves(c)
}

func TestAConsumerLeavesDuringTheGraceOfAnother(t *testing.T) {
	t.Parallel()
	o := createTopic(t, 6)
	finish := make(chan struct{})
	defer close(finish)
	oldest := o.start(longSessions, nil)
	o.awaitBalanced(1)
	slow := o.start(longSessions, func(context.Context, pubsub.Message) error {
		<-finish
		return nil
	})
	o.awaitBalanced(2)
	o.produce(0, 6, 6)
	await(t, "the slow handlers run", func() bool { return slow.Status().Leased == 3 })
	o.start(longSessions, nil)
	var since time.Time
	await(t, "the group waits for a slow handler", func() bool {
		if o.describe().State != "PreparingRebalance" || since.IsZero() {
			since = time.Now()
		}
		return time.Since(since) > 3*time.Second
	})
	o.checkLeaves(oldest)
}

func TestAJavaConsumerSharesTheGroup(t *testing.T) {
	t.Parallel()
	const keys = 40
	o := createTopic(t, 4)
	o.produce(0, keys, keys)
	first := o.start(pubsub.Group{}, postponing(0, 1, 2, 3))
	first.awaitHandled(keys - 4)
	inJava, stopJava := o.startJava()
	o.awaitBalanced(2)
	await(t, "the Java consumer repeats two partitions", func() bool { return len(inJava.numbers()) >= keys/2 })
	o.produce(keys, keys, 2*keys)
	await(t, "both get new records", func() bool {
		return slices.Max(inJava.numbers()) >= keys && slices.Max(first.handled.numbers()) >= keys
	})
	stopJava()
	require.ErrorIs(t, first.stop(), context.Canceled)
	second := o.start(pubsub.Group{}, nil)
	o.awaitCommitted(2 * keys)
	require.Subset(t, slices.Concat(first.handled.numbers(), inJava.numbers(), second.handled.numbers()), numbers(0, 2*keys))
}

// One such member converts the whole group to the protocol of KIP-848, until it leaves.
func TestAJavaConsumerWithTheNewProtocolSharesTheGroup(t *testing.T) {
	t.Parallel()
	const keys = 6
	o := createTopic(t, keys)
	var mu sync.Mutex
	running := map[string]context.Context{}
	handler := func(blocks bool) pubsub.Handler {
		return func(ctx context.Context, m pubsub.Message) error {
			mu.Lock()
			if other := running[m.Key]; other != nil && ctx.Err() == nil {
				assert.Error(t, other.Err(), "key %s runs in two places", m.Key)
			}
			running[m.Key] = ctx
			mu.Unlock()
			if blocks && numberOf(m) >= 20*keys {
				<-ctx.Done()
			}
			return ctx.Err()
		}
	}
	group := pubsub.Group{Concurrent: keys, Lease: 5 * time.Second}
	staying, cut := o.start(group, handler(false)), o.start(group, handler(true))
	o.awaitBalanced(2)
	inJava, stopJava := o.startJava("--consumer-property", "group.protocol=consumer")
	o.produce(0, keys, keys)
	await(t, "the Java consumer has partitions", func() bool {
		response, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{o.group}}).RequestWith(t.Context(), o.client)
		return err == nil && len(response.Groups[0].Members) == 3 && response.Groups[0].State == "Stable"
	})
	o.produce(keys, 9*keys, keys)
	o.awaitCommitted(10 * keys)
	require.NotEmpty(t, inJava.numbers())
	stopJava()
	o.produce(10*keys, 10*keys, keys)
	o.awaitCommitted(20 * keys)
	o.awaitBalanced(2)

	o.produce(20*keys, keys, keys)
	await(t, "handlers block", func() bool { return cut.Status().Leased > 0 })
	cut.cut.Store(true)
	o.awaitCommitted(21 * keys)
	require.Subset(t, slices.Concat(staying.handled.numbers(), cut.handled.numbers(), inJava.numbers()), numbers(0, 21*keys))
}
