package realkafka

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/kafka"
)

func needBrokers(t *testing.T) {
	if servers == nil {
		t.Skip("needs the flag -jars")
	}
}

func needLong(t *testing.T) {
	if !*long {
		t.Skip("needs the flag -long")
	}
}

// A topic has a client, and a group with its dead-letter topic.
type topic struct {
	t           *testing.T
	client      *kgo.Client
	name, group string
	partitions  int
	id          [16]byte // from the latest creation; zero if its response was lost
}

// newTopic returns a topic that does not exist yet.
func newTopic(t *testing.T, partitions int) *topic {
	needBrokers(t)
	o := &topic{t: t, name: rand.Text()[:10], group: rand.Text()[:10], partitions: partitions}
	o.client = o.newClient()
	return o
}

// createTopic creates a topic with three replicas. Each setting has the form NAME=VALUE.
func createTopic(t *testing.T, partitions int, settings ...string) *topic {
	o := newTopic(t, partitions)
	o.create(o.deadLetters(), 1, nil)
	o.create(o.name, partitions, nil, settings...)
	o.awaitReplicas(3)
	return o
}

// createTopicOn creates a topic whose replicas are on some brokers. The first is the leader.
func createTopicOn(t *testing.T, partitions int, brokers ...int32) *topic {
	o := newTopic(t, partitions)
	o.create(o.deadLetters(), 1, nil)
	o.create(o.name, partitions, brokers)
	o.awaitReplicas(len(brokers))
	return o
}

// withNewGroup returns the same topic with another group.
func (o *topic) withNewGroup() *topic {
	other := *o
	other.group = rand.Text()[:10]
	other.create(other.deadLetters(), 1, nil)
	other.awaitKnown(other.deadLetters(), func(kmsg.MetadataResponseTopicPartition) bool { return true })
	return &other
}

func (o *topic) deadLetters() string { return kafka.DeadLetterTopic(o.name, o.group) }

func (o *topic) newClient(opts ...kgo.Opt) *kgo.Client {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(servers.brokers()...), kgo.DefaultProduceTopic(o.name),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1), kgo.MetadataMinAge(250*time.Millisecond))...)
	require.NoError(o.t, err)
	o.t.Cleanup(client.Close)
	return client
}

func (o *topic) create(name string, partitions int, brokers []int32, settings ...string) {
	wanted := kmsg.CreateTopicsRequestTopic{Topic: name, NumPartitions: int32(partitions), ReplicationFactor: 3}
	if brokers != nil {
		wanted.NumPartitions, wanted.ReplicationFactor = -1, -1
		for id := range int32(partitions) {
			wanted.ReplicaAssignment = append(wanted.ReplicaAssignment, kmsg.CreateTopicsRequestTopicReplicaAssignment{Partition: id, Replicas: brokers})
		}
	}
	for _, setting := range settings {
		name, value, _ := strings.Cut(setting, "=")
		wanted.Configs = append(wanted.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	request := kmsg.NewPtrCreateTopicsRequest()
	request.Topics = append(request.Topics, wanted)
	await(o.t, "the topic is created", func() bool { // a busy broker may be fenced for a moment
		response, err := request.RequestWith(o.t.Context(), o.client)
		if err == nil && name == o.name {
			o.id = response.Topics[0].TopicID
		}
		return err == nil && (response.Topics[0].ErrorCode == 0 || response.Topics[0].ErrorCode == kerr.TopicAlreadyExists.Code)
	})
}

func (o *topic) remove(name string) {
	request := kmsg.NewPtrDeleteTopicsRequest()
	request.Topics = []kmsg.DeleteTopicsRequestTopic{{Topic: &name}}
	response, err := request.RequestWith(context.Background(), o.client)
	require.NoError(o.t, err)
	require.NoError(o.t, kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

func (o *topic) configure(topic, name, value string) {
	request := kmsg.NewPtrIncrementalAlterConfigsRequest()
	request.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: name, Value: &value}},
	}}
	response, err := request.RequestWith(o.t.Context(), o.client)
	require.NoError(o.t, err)
	require.NoError(o.t, kerr.ErrorForCode(response.Resources[0].ErrorCode))
}

// awaitKnown waits until each running broker knows a topic, and a condition holds for its partitions.
func (o *topic) awaitKnown(name string, condition func(kmsg.MetadataResponseTopicPartition) bool) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{{Topic: &name}}
	for id := 1; id < len(servers.nodes); id++ {
		await(o.t, "the brokers know the topic", func() bool {
			if servers.nodes[id] == nil {
				return true
			}
			response, err := request.RequestWith(o.t.Context(), o.client.Broker(id))
			if err != nil || response.Topics[0].ErrorCode != 0 {
				return false
			}
			if name == o.name && o.id != [16]byte{} && response.Topics[0].TopicID != o.id {
				return false // the broker still has the deleted topic of this name
			}
			return !slices.ContainsFunc(response.Topics[0].Partitions, func(p kmsg.MetadataResponseTopicPartition) bool { return !condition(p) })
		})
	}
}

func (o *topic) awaitReplicas(n int) {
	o.awaitKnown(o.name, func(p kmsg.MetadataResponseTopicPartition) bool { return len(p.ISR) == n })
}

// records returns records whose values count from first. Their keys are the remainders by keys.
func (o *topic) records(first, n, keys int) (records []*kgo.Record) {
	for i := first; i < first+n; i++ {
		r := kgo.KeyStringRecord(strconv.Itoa(i%keys), strconv.Itoa(i))
		r.Partition = int32(i % keys % o.partitions)
		records = append(records, r)
	}
	return records
}

func (o *topic) produce(first, n, keys int) { o.send(o.records(first, n, keys)...) }

func (o *topic) send(records ...*kgo.Record) {
	ctx, cancel := context.WithTimeout(o.t.Context(), patience)
	defer cancel()
	require.NoError(o.t, o.client.ProduceSync(ctx, records...).FirstErr())
}

// commits returns the commits of the group, or none after an error.
func (o *topic) commits() []kmsg.OffsetFetchResponseTopicPartition {
	response, err := (&kmsg.OffsetFetchRequest{Group: o.group}).RequestWith(o.t.Context(), o.client)
	if err != nil || len(response.Topics) == 0 {
		return nil
	}
	return response.Topics[0].Partitions
}

// awaitCommitted waits until the offsets of the group's commits have a sum.
func (o *topic) awaitCommitted(want int64) {
	o.t.Helper()
	await(o.t, fmt.Sprint("the commits reach ", want), func() bool {
		var sum int64
		for _, p := range o.commits() {
			sum += p.Offset
		}
		return sum == want
	})
}

// describe returns the group, or one without a state after an error.
func (o *topic) describe() kmsg.DescribeGroupsResponseGroup {
	response, err := (&kmsg.DescribeGroupsRequest{Groups: []string{o.group}}).RequestWith(o.t.Context(), o.client)
	if err != nil || len(response.Groups) == 0 {
		return kmsg.DescribeGroupsResponseGroup{}
	}
	return response.Groups[0]
}

// awaitBalanced waits until the group has some members, each with a partition.
func (o *topic) awaitBalanced(members int) {
	o.t.Helper()
	await(o.t, "each member has a partition", func() bool {
		group := o.describe()
		isIdle := func(m kmsg.DescribeGroupsResponseGroupMember) bool {
			var assignment kmsg.ConsumerMemberAssignment
			return assignment.ReadFrom(m.MemberAssignment) != nil || len(assignment.Topics) == 0
		}
		return group.State == "Stable" && len(group.Members) == members && !slices.ContainsFunc(group.Members, isIdle)
	})
}

// An output collects text from several goroutines.
type output struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (o *output) Write(b []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.Write(b)
}

func (o *output) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.text.String()
}

// numbers returns the lines that are numbers.
func (o *output) numbers() (all []int) {
	for line := range strings.Lines(o.String()) {
		if n, err := strconv.Atoi(strings.TrimSpace(line)); err == nil {
			all = append(all, n)
		}
	}
	return all
}

func numbers(first, n int) (all []int) {
	for i := range n {
		all = append(all, first+i)
	}
	return all
}

func numberOf(m pubsub.Message) int {
	n, _ := strconv.Atoi(string(bytes.TrimSpace(m.Value)))
	return n
}

// A consumer is a running call of Consume.
type consumer struct {
	kafka.Monitor
	t            *testing.T
	id           string // of its client
	cancel       context.CancelFunc
	done         chan struct{}
	err          error
	log, handled output
	cut          atomic.Bool // its requests are lost
}

// start runs Consume until the end of the test. A nil handler succeeds.
func (o *topic) start(group pubsub.Group, handle pubsub.Handler, opts ...kgo.Opt) *consumer {
	ctx, cancel := context.WithCancel(context.Background())
	c := &consumer{t: o.t, id: rand.Text(), cancel: cancel, done: make(chan struct{})}
	group.Name = o.group
	if group.Logger == nil {
		group.Logger = slog.New(slog.NewTextHandler(&c.log, nil))
	}
	recording := func(ctx context.Context, m pubsub.Message) error {
		if handle != nil {
			if err := handle(ctx, m); err != nil {
				return err
			}
		}
		fmt.Fprintln(&c.handled, numberOf(m))
		return nil
	}
	opts = append([]kgo.Opt{kgo.SeedBrokers(servers.brokers()...), kgo.ClientID(c.id), kgo.Dialer(c.dial), c.Option()}, opts...)
	go func() {
		defer close(c.done)
		c.err = kafka.Consume(ctx, o.name, group, recording, opts...)
	}()
	o.t.Cleanup(func() {
		problem := c.Err()
		err := c.stop()
		if o.t.Failed() {
			o.t.Logf("a consumer has handled %d records\nErr: %v\nresult: %v\n%.2000s", len(c.handled.numbers()), problem, err, &c.log)
		}
	})
	return c
}

func (c *consumer) stop() error {
	c.cancel()
	<-c.done
	return c.err
}

func (c *consumer) hasEnded() bool {
	select {
	case <-c.done:
		return true
	default:
		return false
	}
}

func (c *consumer) awaitHandled(n int) {
	c.t.Helper()
	await(c.t, fmt.Sprint(n, " records are handled"), func() bool { return len(c.handled.numbers()) >= n || c.hasEnded() })
	require.GreaterOrEqual(c.t, len(c.handled.numbers()), n)
}

func (c *consumer) awaitHealthy() {
	c.t.Helper()
	await(c.t, "Err is nil", func() bool { return c.Err() == nil })
}

func (c *consumer) awaitProblem(text string) {
	c.t.Helper()
	await(c.t, "Err says "+text, func() bool { return strings.Contains(fmt.Sprint(c.Err()), text) })
}

func (c *consumer) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: 10 * time.Second}).DialContext(ctx, network, address)
	if err != nil {
		return nil, err
	}
	return cuttableConn{conn, &c.cut}, nil
}

type cuttableConn struct {
	net.Conn
	cut *atomic.Bool
}

func (c cuttableConn) Write(b []byte) (int, error) {
	if c.cut.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// startJava runs Kafka's console consumer in the group, until stop is called or the test ends.
func (o *topic) startJava(args ...string) (handled *output, stop func()) {
	handled = &output{}
	cmd := java("org.apache.kafka.tools.consumer.ConsoleConsumer",
		append(args, "--bootstrap-server", strings.Join(servers.brokers(), ","), "--topic", o.name, "--group", o.group, "--from-beginning")...)
	var log output
	cmd.Stdout, cmd.Stderr = handled, &log
	require.NoError(o.t, cmd.Start())
	stop = sync.OnceFunc(func() { end(cmd, syscall.SIGTERM) })
	o.t.Cleanup(func() {
		stop()
		if o.t.Failed() {
			o.t.Logf("the Java consumer: %.2000s", &log)
		}
	})
	return handled, stop
}

// postponing returns a handler that postpones some records beyond the end of any test.
func postponing(which ...int) pubsub.Handler {
	return func(_ context.Context, m pubsub.Message) error {
		if slices.Contains(which, numberOf(m)) {
			return pubsub.Postpone(errors.New("the bank is closed"), time.Hour)
		}
		return nil
	}
}

// leaveUnsettled runs a consumer that postpones record 0, until it has handled some others.
func (o *topic) leaveUnsettled(handled int) {
	c := o.start(pubsub.Group{Grace: patience}, postponing(0))
	c.awaitHandled(handled)
	require.EqualError(o.t, c.stop(), context.Canceled.Error())
}
