package kafka

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"log/slog"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	topic     = "orders"
	groupName = "billing"
	deadTopic = "orders.billing.dead"

	commitLinger = 5 * time.Millisecond // as in Kafka 4
)

// A cluster is a kfake on a virtual network. Like Kafka, it lets commits linger.
type cluster struct {
	*kfake.Cluster
	t       *testing.T
	network *kfake.VirtualNetwork
	opts    []kgo.Opt // for all clients

	commits, longestMetadata atomic.Int64
	fetches                  atomic.Int64
	commitTime               atomic.Int64 // of each commit
	commitDelay              atomic.Int64 // once, for the next commit
	fetchDelay               atomic.Int64 // see onFetch
	lostFrom                 atomic.Int64 // the offset from which a new leader lacks the records of the old one
	delayedCommit            atomic.Pointer[kmsg.OffsetCommitRequest]
}

var oldRequests = flag.Bool("kafka39", false, "let kfake speak the request versions of Kafka 3.9 instead of the newest")

// inCluster runs a test in virtual time.
func inCluster(t *testing.T, partitions int32, test func(*testing.T, *cluster), opts ...kfake.Opt) {
	if *oldRequests {
		opts = append(opts, kfake.MaxVersions(kversion.V3_9_0()))
	}
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{t: t, network: &kfake.VirtualNetwork{}}
		c.Cluster = kfake.MustCluster(append([]kfake.Opt{
			kfake.ListenFn(c.network.Listen), kfake.Ports(19092, 19093, 19094), kfake.SleepOutOfOrder(),
			kfake.SeedTopics(partitions, topic), kfake.SeedTopics(1, deadTopic),
		}, opts...)...)
		t.Cleanup(func() {
			time.Sleep(time.Minute) // delayed requests end
			c.Close()
			time.Sleep(time.Minute)
		})
		c.opts = []kgo.Opt{kgo.SeedBrokers(c.ListenAddrs()...), kgo.Dialer(c.network.DialContext), kgo.DisableClientMetrics()}
		c.commitTime.Store(int64(commitLinger))
		c.ControlKey(int16(kmsg.OffsetCommit), c.onCommit)
		c.fetchDelay.Store(int64(time.Millisecond))
		c.ControlKey(int16(kmsg.Fetch), c.onFetch)
		c.lostFrom.Store(math.MaxInt64)
		c.ControlKey(int16(kmsg.OffsetForLeaderEpoch), c.onEpochEnd)
		test(t, c)
		require.LessOrEqual(t, c.longestMetadata.Load(), int64(maxMetadata), "kfake has no limit")
	})
}

func (c *cluster) onCommit(request kmsg.Request) (kmsg.Response, error, bool) {
	c.KeepControl()
	c.commits.Add(1)
	for _, t := range request.(*kmsg.OffsetCommitRequest).Topics {
		for _, p := range t.Partitions {
			if p.Metadata != nil {
				c.longestMetadata.Store(max(c.longestMetadata.Load(), int64(len(*p.Metadata))))
			}
		}
	}
	usual := time.Duration(c.commitTime.Load())
	delay := max(usual, time.Duration(c.commitDelay.Swap(0)))
	if delay > usual {
		c.delayedCommit.Store(new(*request.(*kmsg.OffsetCommitRequest)))
	}
	c.SleepControl(func() { time.Sleep(delay) })
	return nil, nil, false
}

// onFetch lets each fetch take time. While a partition has an error, franz-go can repeat its
// fetches without a pause, and virtual time would stand still. Do not delay other requests: franz-go
// waits for some of them under a mutex, and virtual time also stands still while a mutex blocks.
func (c *cluster) onFetch(kmsg.Request) (kmsg.Response, error, bool) {
	c.KeepControl()
	c.fetches.Add(1)
	delay := time.Duration(c.fetchDelay.Load())
	c.SleepControl(func() { time.Sleep(delay) })
	return nil, nil, false
}

// onEpochEnd says how much of the log a new leader has. kfake itself answers that it does not know
// while the new leader has no record of its own, and the client then reads the partition again.
func (c *cluster) onEpochEnd(request kmsg.Request) (kmsg.Response, error, bool) {
	c.KeepControl()
	response := request.ResponseKind().(*kmsg.OffsetForLeaderEpochResponse)
	for _, t := range request.(*kmsg.OffsetForLeaderEpochRequest).Topics {
		answer := kmsg.OffsetForLeaderEpochResponseTopic{Topic: t.Topic}
		for _, p := range t.Partitions {
			answer.Partitions = append(answer.Partitions, kmsg.OffsetForLeaderEpochResponseTopicPartition{
				Partition: p.Partition, LeaderEpoch: p.LeaderEpoch, EndOffset: c.lostFrom.Load(),
			})
		}
		response.Topics = append(response.Topics, answer)
	}
	return response, nil, true
}

func (c *cluster) client(opts ...kgo.Opt) *kgo.Client {
	return newClient(c.t, slices.Concat(c.opts, opts)...)
}

func newClient(t *testing.T, opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append([]kgo.Opt{kgo.DefaultProduceTopic(topic), kgo.ProducerLinger(0)}, opts...)...)
	require.NoError(t, err)
	t.Cleanup(client.Close)
	return client
}

// numbered returns records whose values count from first. Their keys are the remainders by keys.
func numbered(first, n, keys int) (records []*kgo.Record) {
	for i := first; i < first+n; i++ {
		records = append(records, kgo.KeyStringRecord(strconv.Itoa(i%keys), strconv.Itoa(i)))
	}
	return records
}

func numberOf(m pubsub.Message) int {
	n, _ := strconv.Atoi(string(bytes.TrimRight(m.Value, " ")))
	return n
}

func numbers(first, n int) (all []int) {
	for i := range n {
		all = append(all, first+i)
	}
	return all
}

func (c *cluster) produce(records ...*kgo.Record) {
	client := c.client()
	defer client.Close()
	require.NoError(c.t, client.ProduceSync(c.t.Context(), records...).FirstErr())
}

// produceTo stores records in one partition.
func (c *cluster) produceTo(partition int32, records ...*kgo.Record) {
	for _, r := range records {
		r.Partition = partition
	}
	client := c.client(kgo.RecordPartitioner(kgo.ManualPartitioner()))
	defer client.Close()
	require.NoError(c.t, client.ProduceSync(c.t.Context(), records...).FirstErr())
}

// readAll returns the records that a topic has.
func (c *cluster) readAll(topic string) (records []*kgo.Record) {
	client := c.client(kgo.ConsumeTopics(topic))
	defer client.Close()
	ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
	defer cancel()
	for ctx.Err() == nil {
		records = append(records, client.PollFetches(ctx).Records()...)
	}
	return records
}

func (c *cluster) committed(partition int32) kfake.GroupCommit {
	return c.GroupInfo(groupName).Commits[topic][partition]
}

// commitAsTool commits for partition 0 from outside of the group.
func (c *cluster) commitAsTool(offset int64, metadata string) {
	c.commitWithEpoch(offset, -1, metadata)
}

func (c *cluster) commitWithEpoch(offset int64, epoch int32, metadata string) {
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group = groupName
	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, TopicID: c.TopicInfo(topic).TopicID,
		Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: epoch, Metadata: &metadata}},
	}}
	response, err := request.RequestWith(c.t.Context(), c.client())
	require.NoError(c.t, err)
	require.Zero(c.t, response.Topics[0].Partitions[0].ErrorCode)
}

// A process is a running call of Consume.
type process struct {
	Monitor
	cancel  context.CancelFunc
	done    chan struct{}
	err     error
	cut     atomic.Bool // its network is down
	refused atomic.Bool // the brokers close its connections, and refuse new ones

	mu      sync.Mutex
	log     bytes.Buffer
	handled []int // the numbers for which the handler has returned nil
}

// start runs Consume until the end of the test. A nil handler succeeds. Its fetches wait as long as
// they may, which is the harder case, and makes idle virtual time ten times as cheap.
func (c *cluster) start(group pubsub.Group, handle pubsub.Handler, opts ...kgo.Opt) *process {
	return c.startWithDefaults(group, handle, append([]kgo.Opt{kgo.FetchMaxWait(maxFetchWait)}, opts...)...)
}

func (c *cluster) startWithDefaults(group pubsub.Group, handle pubsub.Handler, opts ...kgo.Opt) *process {
	p := &process{done: make(chan struct{})}
	group.Name, group.Logger = groupName, slog.New(slog.NewTextHandler(p, nil))
	opts = slices.Concat(c.opts, []kgo.Opt{p.Option(), kgo.Dialer(p.dialer(c.network))}, opts)
	var ctx context.Context
	ctx, p.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(p.done)
		p.err = Consume(ctx, topic, group, p.recording(handle), opts...)
	}()
	c.t.Cleanup(func() { _ = p.stop() })
	return p
}

func (p *process) recording(handle pubsub.Handler) pubsub.Handler {
	return func(ctx context.Context, m pubsub.Message) (err error) {
		n := numberOf(m)
		if handle != nil {
			err = handle(ctx, m)
		}
		if err == nil {
			p.mu.Lock()
			defer p.mu.Unlock()
			p.handled = append(p.handled, n)
		}
		return err
	}
}

func (p *process) stop() error {
	p.cancel()
	<-p.done
	return p.err
}

// result waits until Consume ends by itself.
func (p *process) result(t *testing.T) error {
	t.Helper()
	select {
	case <-p.done:
	case <-time.After(time.Minute):
		t.Fatalf("Consume still runs; its log:\n%s", p.logged())
	}
	return p.err
}

func (p *process) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(line)
}

func (p *process) logged() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.String()
}

func (p *process) numbers() []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.handled)
}

func (p *process) sortedNumbers() []int { return slices.Sorted(slices.Values(p.numbers())) }

var errCut = errors.New("the network is down")

func (p *process) dialer(network *kfake.VirtualNetwork) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, kind, address string) (net.Conn, error) {
		if p.cut.Load() {
			return nil, &net.OpError{Op: "dial", Net: kind, Err: errCut}
		}
		if p.refused.Load() {
			return nil, &net.OpError{Op: "dial", Net: kind, Err: os.NewSyscallError("connect", syscall.ECONNREFUSED)}
		}
		conn, err := network.DialContext(ctx, kind, address)
		if err != nil {
			return nil, err
		}
		return cuttableConn{conn, &p.cut, &p.refused}, nil
	}
}

// A cuttableConn loses requests and responses during a cut.
type cuttableConn struct {
	net.Conn
	cut, refused *atomic.Bool
}

func (c cuttableConn) Write(b []byte) (int, error) {
	if c.cut.Load() {
		time.AfterFunc(10*time.Second, func() { c.Close() }) // as after TCP's keep-alive
		return len(b), nil
	}
	if c.refused.Load() {
		c.Close()
		return 0, net.ErrClosed
	}
	return c.Conn.Write(b)
}

func (c cuttableConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.cut.Load() {
		c.Close()
		return 0, net.ErrClosed
	}
	return n, err
}

// postponing returns a handler that postpones some messages beyond the end of any test.
func postponing(which func(n int) bool) pubsub.Handler {
	return func(_ context.Context, m pubsub.Message) error {
		if which(numberOf(m)) {
			return pubsub.Postpone(errors.New("the bank is closed"), 24*time.Hour)
		}
		return nil
	}
}

// working returns a handler that takes some time for some messages.
func working(d time.Duration, which func(n int) bool) pubsub.Handler {
	return func(ctx context.Context, m pubsub.Message) error {
		if which(numberOf(m)) {
			return wait.Sleep(ctx, d)
		}
		return nil
	}
}

func isZero(n int) bool { return n == 0 }

func always(int) bool { return true }

// settle lets enough virtual time pass for a rebalance and for all fast handlers.
func settle() {
	time.Sleep(10 * time.Second)
	synctest.Wait()
}
