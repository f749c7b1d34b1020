package kafka

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// The seed chooses the settings and the faults. Goroutines and franz-go add chance of their own, so
// a failure may need several runs of its seed.
func TestChurn(t *testing.T) {
	sim.Seeds(t, 3, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 1))
		inCluster(t, 1+random.Int32N(8), func(t *testing.T, c *cluster) { runChurn(t, c, random) })
	})
}

const churnRecords = 1000

func isPoison(n int) bool { return n%101 == 0 }

// A ledger checks the guarantees while handlers of several processes run.
type ledger struct {
	t    *testing.T
	keys int
	work time.Duration

	mu       sync.Mutex
	done     map[int]bool // poison counts when its last delivery has run
	latest   map[string]int
	contexts map[string]context.Context
	repeats  int
}

const churnDeliveries = 3

func (l *ledger) handle(ctx context.Context, m pubsub.Message) error {
	n := numberOf(m)
	l.mu.Lock()
	if other := l.contexts[m.Key]; other != nil && ctx.Err() == nil {
		assert.Error(l.t, other.Err(), "record %d runs beside another of its key", n)
	}
	assert.GreaterOrEqual(l.t, n, l.latest[m.Key], "the key has gone back")
	assert.True(l.t, n < l.keys || l.done[n-l.keys], "record %d runs before its predecessor is done", n)
	assert.LessOrEqual(l.t, m.Delivery, churnDeliveries)
	l.latest[m.Key], l.contexts[m.Key] = n, ctx
	l.mu.Unlock()

	work := l.work
	if n%97 == 0 {
		work = 8 * time.Second // longer than a session
	}
	select {
	case <-time.After(work):
	case <-ctx.Done():
		return ctx.Err()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case isPoison(n):
		if m.Delivery == churnDeliveries {
			l.done[n] = true
		}
		return errors.New("poison")
	case n%17 == 0 && m.Delivery == 1:
		return errors.New("once")
	case l.done[n]:
		l.repeats++
	}
	l.done[n] = true
	return nil
}

func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.done)
}

func runChurn(t *testing.T, c *cluster, random *rand.Rand) {
	l := &ledger{t: t, keys: []int{7, 50, churnRecords}[random.IntN(3)], done: map[int]bool{}, latest: map[string]int{}, contexts: map[string]context.Context{}}
	group := pubsub.Group{
		Concurrent: 1 + random.IntN(8), MaxDeliveries: churnDeliveries, Lease: 3 * time.Second,
		Backoff: retry.Constant(time.Duration(random.IntN(3000)) * time.Millisecond), Grace: time.Duration(random.IntN(2)) * time.Second,
	}
	l.work = time.Duration(group.Concurrent) * 40 * time.Millisecond
	opts := []kgo.Opt{kgo.FetchMaxPartitionBytes(int32(1 + random.IntN(2000)))}
	c.fetchDelay.Store(int64(5+random.IntN(20)) * int64(time.Millisecond))
	if random.IntN(4) == 0 {
		opts = append(opts, kgo.Balancers(kgo.RangeBalancer())) // revokes all partitions in each rebalance
	}
	// While an idempotent producer waits for its ID, its requests for another broker wait under a mutex, and
	// virtual time stands still. So the topic of the dead letters changes its leader only with other producers.
	moving := []string{topic}
	if random.IntN(2) == 0 {
		opts = append(opts, kgo.DisableIdempotentWrite())
		moving = append(moving, deadTopic)
	}
	start := func() *process {
		group.Fair = !group.Fair
		return c.start(group, l.handle, opts...)
	}
	processes := []*process{start(), start(), start()}
	producer := c.client()
	produced := 0
	for range 12 {
		for range min(10, (churnRecords-produced)/10) {
			require.NoError(t, producer.ProduceSync(t.Context(), numbered(produced, 10, l.keys)...).FirstErr())
			produced += 10
		}
		time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
		i := random.IntN(len(processes))
		p := processes[i]
		switch random.IntN(6) {
		case 0: // a crash
			p.cut.Store(true)
			fallthrough
		case 1:
			p.cancel()
			processes[i] = start()
		case 2, 3:
			p.cut.Store(true)
			time.Sleep(time.Duration(random.IntN(12_000)) * time.Millisecond)
			p.cut.Store(false)
		case 4:
			c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.RequestTimedOut, Count: 1 + random.IntN(20)})
		case 5:
			c.moveLeaders(random, moving)
		}
	}
	awaitEnd(t, c, l, processes)
	settle()
	for _, p := range processes {
		require.ErrorIs(t, p.stop(), context.Canceled)
	}
	checkLetters(t, c.readAll(deadTopic))
	t.Logf("%d keys, %d repeats, %d commits", l.keys, l.repeats, c.commits.Load())
}

// moveLeaders gives each partition of some topics a random leader.
func (c *cluster) moveLeaders(random *rand.Rand, topics []string) {
	brokers := int32(len(c.ListenAddrs()))
	for _, name := range topics {
		for partition := range int32(len(c.PartitionInfos(name))) {
			require.NoError(c.t, c.MoveTopicPartition(name, partition, random.Int32N(brokers)))
		}
	}
}

// awaitEnd waits until all records are done, and no process has an unsettled one.
func awaitEnd(t *testing.T, c *cluster, l *ledger, processes []*process) {
	isBusy := func(p *process) bool { return p.Status().Unsettled() > 0 || p.Err() != nil }
	deadline, regularAt := time.Now().Add(20*time.Minute), time.Now()
	var generation int32
	for l.count() < churnRecords || slices.ContainsFunc(processes, isBusy) {
		if time.Now().After(deadline) {
			for _, p := range processes {
				t.Logf("%+v, %v\n%s", p.Status(), p.Err(), p.logged())
			}
			t.Fatalf("the group is stuck after %d records: %+v", l.count(), c.GroupInfo(groupName))
		}
		info := c.GroupInfo(groupName)
		if info.State != "PreparingRebalance" && len(info.Members) <= len(processes) {
			regularAt = time.Now()
		}
		if info.Epoch != generation { // endless rebalances are no fault of kfake, and must fail the test
			generation, regularAt = info.Epoch, time.Now()
		}
		if time.Since(regularAt) > 2*rebalanceLimit {
			t.Logf("kfake is stuck in state %s with %d members", info.State, len(info.Members))
			unstickGroup(c, processes)
			regularAt = time.Now()
		}
		time.Sleep(time.Second)
	}
}

// rebalanceLimit is more than the rebalance timeout of the processes.
const rebalanceLimit = 70 * time.Second

// unstickGroup works around two faults of kfake that broken connections bring out. kfake never ends
// the session of a member that has missed the answer to its join. It can also miscount the joins,
// and then restarts the timeout of the rebalance at each repeated join. A new member and a silence
// of all members let a rebalance time out, which removes the dead ones.
func unstickGroup(c *cluster, processes []*process) {
	visitor := c.start(pubsub.Group{Lease: 3 * time.Second}, postponing(always), kgo.Balancers(kgo.CooperativeStickyBalancer(), kgo.RangeBalancer()))
	time.Sleep(time.Second)
	_ = visitor.stop()
	for _, p := range processes {
		p.cut.Store(true)
	}
	time.Sleep(rebalanceLimit)
	for _, p := range processes {
		p.cut.Store(false)
	}
}

func checkLetters(t *testing.T, letters []*kgo.Record) {
	var dead []int
	for _, letter := range letters {
		n, _ := strconv.Atoi(string(letter.Value))
		dead = append(dead, n)
	}
	slices.Sort(dead)
	poison := slices.DeleteFunc(numbers(0, churnRecords), func(n int) bool { return !isPoison(n) })
	require.Equal(t, poison, slices.Compact(dead))
}
