package kafka

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"flag"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/retry"
)

var brokers = flag.String("brokers", "", "the `addresses` of a Kafka without TLS and SASL for TestBrokers, separated by commas; the default is kfake")

func TestBrokers(t *testing.T) {
	t.Run("restart", func(t *testing.T) { withTopics(t, checkRestart) })
	t.Run("Fair", func(t *testing.T) { withTopics(t, checkFair) })
	t.Run("added partition", func(t *testing.T) { withTopics(t, checkAddedPartition) })
}

// withTopics creates two topics and a group whose names begin with parley-test, and deletes them.
func withTopics(t *testing.T, check func(t *testing.T, name string, opts ...kgo.Opt)) {
	addresses := strings.Split(*brokers, ",")
	if *brokers == "" {
		fake := kfake.MustCluster()
		t.Cleanup(fake.Close)
		addresses = fake.ListenAddrs()
	}
	seeds := kgo.SeedBrokers(addresses...)
	name := "parley-test-" + rand.Text()
	topics := []string{name, DeadLetterTopic(name, name)}
	admin := newClient(t, seeds)
	create, remove := kmsg.NewPtrCreateTopicsRequest(), kmsg.NewPtrDeleteTopicsRequest()
	for _, topic := range topics {
		create.Topics = append(create.Topics, kmsg.CreateTopicsRequestTopic{Topic: topic, NumPartitions: 4, ReplicationFactor: -1})
		remove.Topics = append(remove.Topics, kmsg.DeleteTopicsRequestTopic{Topic: &topic})
	}
	remove.TopicNames = topics
	created, err := create.RequestWith(t.Context(), admin)
	require.NoError(t, err)
	defer func() {
		_, groupErr := (&kmsg.DeleteGroupsRequest{Groups: []string{name}}).RequestWith(t.Context(), admin)
		_, topicErr := remove.RequestWith(t.Context(), admin)
		require.NoError(t, errors.Join(groupErr, topicErr))
	}()
	for _, topic := range created.Topics {
		require.NoError(t, kerr.ErrorForCode(topic.ErrorCode))
	}
	check(t, name, seeds)
}

// The mock cluster of librdkafka is a second implementation of the protocol. It creates topics on demand.
func TestMockClusterOfLibrdkafka(t *testing.T) {
	if _, err := exec.LookPath("kcat"); err != nil {
		require.NotEqual(t, "true", os.Getenv("CI"), "kcat is not installed")
		t.Skip("kcat is not installed")
	}
	// kcat replaces the address with those of the mock, and runs until its input ends.
	kcat := exec.Command("kcat", "-P", "-b", "127.0.0.1:1", "-t", "unused", "-X", "test.mock.num.brokers=3")
	input, err := kcat.StdinPipe()
	require.NoError(t, err)
	defer input.Close()
	output, err := kcat.StderrPipe()
	require.NoError(t, err)
	require.NoError(t, kcat.Start())
	t.Cleanup(func() {
		_ = kcat.Process.Kill()
		_ = kcat.Wait()
	})
	addresses := mockAddresses(t, output)
	checkRestart(t, "mock", kgo.SeedBrokers(addresses...), kgo.MaxVersions(kversion.V2_1_0()))
}

func mockAddresses(t *testing.T, output io.Reader) []string {
	announcement := regexp.MustCompile(`replaced with (127\.0\.0\.1:\S+)`)
	var said []string
	for lines := bufio.NewScanner(output); lines.Scan(); {
		if match := announcement.FindStringSubmatch(lines.Text()); match != nil {
			return strings.Split(match[1], ",")
		}
		said = append(said, lines.Text())
	}
	t.Fatalf("kcat has started no mock cluster: %q", said)
	return nil
}

// checkRestart lets one consumer postpone a key and give up on a record. The next consumer must
// get exactly the postponed records. name is that of the topic and of the group.
func checkRestart(t *testing.T, name string, opts ...kgo.Opt) {
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	client := newClient(t, append(slices.Clip(opts), kgo.DefaultProduceTopic(name), kgo.ConsumeTopics(DeadLetterTopic(name, name)))...)
	require.NoError(t, client.ProduceSync(ctx, numbered(0, 300, 10)...).FirstErr())

	const poison = 55
	var postponed, others []int
	for n := range 300 {
		if n%10 == 3 {
			postponed = append(postponed, n)
		} else if n != poison {
			others = append(others, n)
		}
	}
	// consume returns the handled records when there are enough.
	consume := func(enough int, handle pubsub.Handler) (handled []int) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		var mu sync.Mutex
		group := pubsub.Group{Name: name, Concurrent: 4, Lease: 3 * time.Second, Grace: time.Second}
		err := Consume(ctx, name, group, func(ctx context.Context, m pubsub.Message) error {
			if err := handle(ctx, m); err != nil {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			handled = append(handled, numberOf(m))
			if len(handled) == enough {
				stop()
			}
			return nil
		}, opts...)
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, errNotCommitted)
		return handled
	}
	require.ElementsMatch(t, others, consume(len(others), func(ctx context.Context, m pubsub.Message) error {
		if numberOf(m) == poison {
			return retry.Permanent(errors.New("poison"))
		}
		return postponing(func(n int) bool { return n%10 == 3 })(ctx, m)
	}))
	require.Equal(t, postponed, consume(len(postponed), succeed))
	letters := client.PollFetches(ctx).Records()
	require.Len(t, letters, 1)
	require.Equal(t, "55", string(letters[0].Value))
}

// checkFair lets records postpone until the last one of their partition is handled. One of them is
// always due, and they outnumber the window.
func checkFair(t *testing.T, name string, opts ...kgo.Opt) {
	const records = 10
	ctx, stop := context.WithTimeout(t.Context(), 2*time.Minute)
	defer stop()
	client := newClient(t, append(slices.Clip(opts), kgo.DefaultProduceTopic(name), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	require.NoError(t, client.ProduceSync(ctx, numbered(0, records, records)...).FirstErr())
	var handled []int
	err := Consume(ctx, name, pubsub.Group{Name: name, Window: 2, Fair: true}, func(_ context.Context, m pubsub.Message) error {
		if len(handled) == 0 && numberOf(m) < records-1 {
			time.Sleep(20 * time.Millisecond)
			return pubsub.Postpone(nil, 0)
		}
		handled = append(handled, numberOf(m))
		if len(handled) == records {
			stop()
		}
		return nil
	}, opts...)
	require.ErrorIs(t, err, context.Canceled)
	require.ElementsMatch(t, numbers(0, records), handled)
}

// checkAddedPartition gives the second consumer a later Since. The new partition must begin at the first one.
func checkAddedPartition(t *testing.T, name string, opts ...kgo.Opt) {
	const added = 4
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	begin := time.Now().Add(-time.Hour)
	minute := func(n int) time.Time { return begin.Add(time.Duration(n) * time.Minute) }
	// produce stores records whose numbers are their times. A broker may not know a new partition at once.
	produce := func(partition int32, minutes ...int) {
		for _, n := range minutes {
			require.EventuallyWithT(t, func(c *assert.CollectT) {
				client := newClient(t, append(slices.Clip(opts), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
				defer client.Close()
				record := &kgo.Record{Topic: name, Partition: partition, Key: []byte("key"), Value: []byte(strconv.Itoa(n)), Timestamp: minute(n)}
				assert.NoError(c, client.ProduceSync(ctx, record).FirstErr())
			}, time.Minute, 100*time.Millisecond)
		}
	}
	consume := func(since, last int) (handled []int) {
		ctx, stop := context.WithCancel(ctx)
		defer stop()
		group := pubsub.Group{Name: name, Start: pubsub.Since(minute(since)), Grace: time.Second}
		err := Consume(ctx, name, group, func(_ context.Context, m pubsub.Message) error {
			if handled = append(handled, numberOf(m)); numberOf(m) == last {
				stop()
			}
			return nil
		}, opts...)
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, errNotCommitted)
		return handled
	}
	produce(0, 1, 11)
	require.Equal(t, []int{11}, consume(10, 11))
	setPartitions(t, newClient(t, opts...), name, added+1)
	produce(added, 2, 12, 21)
	require.Equal(t, []int{12, 21}, consume(20, 21))
}
