package realkafka

import (
	"context"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

func TestTheDeathOfTheCoordinatorCancelsNoHandler(t *testing.T) {
	needLong(t)
	o := createTopic(t, 1)
	o.produce(0, 4, 4)
	var canceled atomic.Int32
	c := o.start(pubsub.Group{Concurrent: 8, Lease: 30 * time.Second}, func(ctx context.Context, m pubsub.Message) error {
		if numberOf(m) < 4 {
			<-ctx.Done()
			canceled.Add(1)
		}
		return ctx.Err()
	})
	await(t, "the handlers run", func() bool { return c.Status().Leased == 4 })
	found, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: o.group}).RequestWith(t.Context(), o.client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(found.ErrorCode))
	servers.stop(t, found.NodeID, syscall.SIGKILL)
	o.produce(4, 1, 5)
	o.produce(9, 1, 5) // runs after a commit at the new coordinator
	c.awaitHandled(2)
	pass(10 * time.Second)
	require.Zero(t, canceled.Load())
}

func TestARollingRestartOfTheBrokers(t *testing.T) {
	needLong(t)
	const keys = 3 // the fourth partition is quiet
	o := createTopic(t, 4)
	c := o.start(pubsub.Group{Concurrent: 8}, nil)
	o.awaitBalanced(1)
	stopLoad := o.startLoad(keys, 200*time.Millisecond)
	for id := int32(1); id <= 3; id++ {
		servers.stop(t, id, syscall.SIGTERM)
		servers.start(t, id)
		o.awaitReplicas(3)
	}
	produced := stopLoad()
	o.awaitCommitted(int64(produced))
	c.awaitHealthy()
	for key := range keys {
		isOther := func(n int) bool { return n%keys != key }
		require.Equal(t, slices.DeleteFunc(numbers(0, produced), isOther), slices.Compact(slices.DeleteFunc(c.handled.numbers(), isOther)))
	}
}

func TestRestartsWhileAPartitionHasNoLeaderRepeatNothing(t *testing.T) {
	needLong(t)
	o := createTopicOn(t, 1, 1)
	o.produce(0, 1, 1)
	for i := range 100 {
		o.produce(1+2*i, 1, 2)
	}
	o.leaveUnsettled(100)
	servers.stop(t, 1, syscall.SIGTERM)
	for _, d := range []time.Duration{45 * time.Second, 15 * time.Second} {
		c := o.start(pubsub.Group{}, postponing(0))
		pass(d)
		require.ErrorIs(t, c.stop(), context.Canceled)
	}
	c := o.start(pubsub.Group{}, nil)
	servers.start(t, 1)
	o.awaitCommitted(101)
	require.Equal(t, []int{0}, c.handled.numbers())
}

func TestAnUncleanElection(t *testing.T) {
	needLong(t)
	const leader, follower = 1, 2
	o := createTopicOn(t, 1, leader, follower)
	other := o.withNewGroup()
	o.produce(0, 5, 100)
	running, stopped := o.start(pubsub.Group{}, nil), other.start(pubsub.Group{}, nil)
	servers.stop(t, follower, syscall.SIGTERM)
	o.produce(5, 5, 100)
	o.awaitCommitted(10)
	other.awaitCommitted(10)
	servers.stop(t, leader, syscall.SIGKILL)
	servers.start(t, follower)
	require.ErrorIs(t, stopped.stop(), context.Canceled)

	elect := kmsg.NewPtrElectLeadersRequest()
	elect.ElectionType = 1 // unclean
	elect.Topics = []kmsg.ElectLeadersRequestTopic{{Topic: o.name, Partitions: []int32{0}}}
	await(t, "the follower is elected", func() bool {
		response, err := elect.RequestWith(t.Context(), o.client)
		return err == nil && len(response.Topics) == 1 && response.Topics[0].Partitions[0].ErrorCode == 0
	})
	o.client, other.client = o.newClient(), other.newClient() // the old one may ask the dead coordinator
	o.produce(20, 8, 100)
	restarted := other.start(pubsub.Group{}, nil)
	o.awaitCommitted(13)
	other.awaitCommitted(13)
	require.Equal(t, append(numbers(0, 10), numbers(20, 8)...), running.handled.numbers())
	require.Equal(t, numbers(20, 8), restarted.handled.numbers())
}

func TestADeadLetterWithTooFewReplicasHoldsUpOnlyItsKey(t *testing.T) {
	needLong(t)
	o := createTopic(t, 1)
	o.configure(o.deadLetters(), "min.insync.replicas", "3")
	servers.stop(t, 3, syscall.SIGTERM)
	checkLetterWaits(o, "dead letter", func() { servers.start(t, 3) })
}
