package kafka

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

// withQuota returns a dialer whose responses pass through edit, because kfake has no quotas.
func (c *cluster) withQuota(edit func(address string, response kmsg.Response)) kgo.Opt {
	return kgo.Dialer(func(ctx context.Context, kind, address string) (net.Conn, error) {
		conn, err := c.network.DialContext(ctx, kind, address)
		if err != nil {
			return nil, err
		}
		return &editedConn{Conn: conn, expected: make(chan kmsg.Response, 100), edit: func(r kmsg.Response) { edit(address, r) }}, nil
	})
}

type editedConn struct {
	net.Conn
	edit     func(kmsg.Response)
	expected chan kmsg.Response
	unread   []byte
}

func (c *editedConn) Write(request []byte) (int, error) {
	response := kmsg.ResponseForKey(int16(binary.BigEndian.Uint16(request[4:])))
	response.SetVersion(int16(binary.BigEndian.Uint16(request[6:])))
	c.expected <- response
	return c.Conn.Write(request)
}

func (c *editedConn) Read(b []byte) (_ int, err error) {
	if len(c.unread) == 0 {
		c.unread, err = c.readResponse()
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, err
}

func (c *editedConn) readResponse() ([]byte, error) {
	const header = 5 // the correlation ID, and no tags
	var size uint32
	if err := binary.Read(c.Conn, binary.BigEndian, &size); err != nil {
		return nil, err
	}
	frame := make([]byte, size)
	if _, err := io.ReadFull(c.Conn, frame); err != nil {
		return nil, err
	}
	if response := <-c.expected; response.IsFlexible() && response.Key() != kmsg.ApiVersions.Int16() {
		if err := response.ReadFrom(frame[header:]); err != nil {
			return nil, err
		}
		c.edit(response)
		frame = response.AppendTo(frame[:header:header])
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(frame))), frame...), nil
}

// throttleFetches lets the first broker answer some fetches as Kafka does beyond a quota.
func (c *cluster) throttleFetches(d time.Duration, which func(n int) bool) []kgo.Opt {
	var fetches atomic.Int64
	first := c.ListenAddrs()[0]
	quota := c.withQuota(func(address string, response kmsg.Response) {
		if r, ok := response.(*kmsg.FetchResponse); ok && address == first && which(int(fetches.Add(1))) {
			r.ThrottleMillis, r.Topics = int32(d.Milliseconds()), nil
		}
	})
	return []kgo.Opt{quota, kgo.DisableFetchSessions(), kgo.FetchMaxBytes(1)}
}

func isEven(n int) bool { return n%2 == 0 }

func (p *process) requireNoProblemFor(t *testing.T, d time.Duration) {
	t.Helper()
	for range d / time.Second {
		time.Sleep(time.Second)
		require.NoError(t, p.Err())
	}
}

// One record arrives every 12 s, so the last partitions wait for longer than stallAfter.
func TestAQuotaOnlySlowsTheReading(t *testing.T) {
	const partitions = 8
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		for id := range partitions {
			c.produceTo(int32(id), numbered(id, 1, 1)...)
		}
		p := c.start(pubsub.Group{Concurrent: 4, Lease: 3 * time.Second}, working(15*time.Second, always), c.throttleFetches(12*time.Second, isEven)...)
		p.requireNoProblemFor(t, 2*time.Minute)
		require.Equal(t, numbers(0, partitions), p.sortedNumbers())
		require.EqualError(t, p.stop(), context.Canceled.Error())
		require.Contains(t, p.logged(), "a quota slows the consumer")
		require.Equal(t, 1, strings.Count(p.logged(), "\n"), p.logged())
	}, kfake.Ports(19092))
}

func TestPartitionsMoveDuringAThrottle(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		first := c.start(pubsub.Group{}, nil)
		settle()
		throttled := c.start(pubsub.Group{Lease: 3 * time.Second}, nil, c.throttleFetches(time.Minute, always)...)
		settle()
		require.ErrorIs(t, first.stop(), context.Canceled)
		settle()
		c.produceTo(0, numbered(0, 1, 1)...)
		c.produceTo(1, numbered(1, 1, 1)...)
		last := c.start(pubsub.Group{}, nil)
		throttled.requireNoProblemFor(t, 5*time.Second)
		require.Len(t, last.numbers(), 1)
	}, kfake.Ports(19092))
}

func TestAQuotaThatLetsNothingThroughIsAProblemOfItsBrokerOnly(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		for id := range int32(2) {
			require.NoError(t, c.MoveTopicPartition(topic, id, id))
		}
		c.produceTo(0, numbered(0, 1, 1)...)
		raised := time.Now().Add(time.Minute)
		p := c.start(pubsub.Group{}, nil, c.throttleFetches(7*time.Second, func(int) bool { return time.Now().Before(raised) })...)
		time.Sleep(stallAfter + 2*logEndInterval)
		c.produceTo(1, numbered(1, 1, 1)...)
		time.Sleep(time.Second)
		require.Equal(t, []int{1}, p.numbers())
		require.EqualError(t, p.Err(), "cannot read partition 0 of topic orders: a quota throttles the fetches, and broker 0 has sent no record for 30s")
		time.Sleep(3 * logEndInterval)
		require.Equal(t, []int{1, 0}, p.numbers())
		require.NoError(t, p.Err())
	})
}

func TestThrottlesOfOtherKindsDoNotStopTheReading(t *testing.T) {
	for name, throttles := range map[string]func(kmsg.Key) bool{
		"fetches with records":   func(key kmsg.Key) bool { return key == kmsg.Fetch },
		"commits and heartbeats": func(key kmsg.Key) bool { return key == kmsg.OffsetCommit || key == kmsg.Heartbeat },
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				p := c.start(pubsub.Group{}, nil, c.withQuota(func(_ string, response kmsg.Response) {
					if throttles(kmsg.Key(response.Key())) {
						response.(kmsg.SetThrottleResponse).SetThrottle(1000)
					}
				}))
				for i := range 3 {
					c.produce(numbered(i, 1, 3)...)
					settle()
					require.Len(t, p.numbers(), i+1)
				}
			}, kfake.Ports(19092))
		})
	}
}

func TestAQuotaForDeadLettersDelaysNoOtherKey(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		p := c.start(pubsub.Group{MaxDeliveries: 1}, func(_ context.Context, m pubsub.Message) error {
			if m.Key == "0" {
				return errors.New("the card has expired")
			}
			return nil
		}, c.withQuota(func(_ string, response kmsg.Response) {
			if r, ok := response.(*kmsg.ProduceResponse); ok {
				r.ThrottleMillis = 8000
			}
		}))
		for i := range 3 {
			c.produce(numbered(2*i, 2, 2)...)
			time.Sleep(2 * time.Second)
			require.Len(t, p.numbers(), i+1)
		}
		time.Sleep(20 * time.Second)
		require.Len(t, c.readAll(deadTopic), 3)
	}, kfake.Ports(19092))
}

// Broker 0 is a follower of the partition, and the coordinator.
func TestTheQuotaOfAFollowerOnlySlowsTheReading(t *testing.T) {
	const records = 3
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		for c.CoordinatorFor(groupName) != 0 {
			c.RehashCoordinators()
		}
		require.NoError(t, c.MoveTopicPartition(topic, 0, 1))
		c.SetFollowers(topic, 0, []int32{0})
		for i := range records {
			c.produce(numbered(i, 1, 1)...)
		}
		var fetches atomic.Int64
		follower := c.ListenAddrs()[0]
		quota := c.withQuota(func(address string, response kmsg.Response) {
			switch r, ok := response.(*kmsg.FetchResponse); {
			case !ok || len(r.Topics) == 0:
			case address != follower:
				r.Topics[0].Partitions[0].PreferredReadReplica = 0
			case fetches.Add(1)%2 == 0:
				r.ThrottleMillis, r.Topics = 12_000, nil
			}
		})
		p := c.start(pubsub.Group{}, working(time.Second, always), quota, kgo.Rack("a"), kgo.DisableFetchSessions(), kgo.FetchMaxBytes(1))
		p.requireNoProblemFor(t, 30*time.Second)
		require.Len(t, p.numbers(), records)
		require.Contains(t, p.logged(), "a quota slows the consumer")
	})
}

// The quota lets 20 records pass in 10 s, so most partitions wait for longer than stallAfter.
func TestTheSearchForStallsCostsLittleOfAQuota(t *testing.T) {
	const partitions, rounds = 200, 8
	inCluster(t, partitions, func(t *testing.T, c *cluster) {
		records := numbered(0, partitions, partitions)
		for id, r := range records {
			r.Partition = int32(id)
		}
		require.NoError(t, c.client(kgo.RecordPartitioner(kgo.ManualPartitioner())).ProduceSync(t.Context(), records...).FirstErr())
		c.fetchDelay.Store(int64(250 * time.Millisecond))
		var fetches, batches, descriptions atomic.Int64
		quota := c.withQuota(func(_ string, response kmsg.Response) {
			switch r := response.(type) {
			case *kmsg.MetadataResponse:
				descriptions.Add(1)
			case *kmsg.FetchResponse:
				if fetches.Add(1)%15 == 0 {
					r.ThrottleMillis, r.Topics = 3250, nil
				} else {
					batches.Add(1)
				}
			}
		})
		p := c.start(pubsub.Group{}, nil, quota, kgo.DisableFetchSessions(), kgo.FetchMaxBytes(1))
		time.Sleep(rounds * logEndInterval)
		require.LessOrEqual(t, int(batches.Load())-len(p.numbers()), rounds, "discarded batches")
		require.Less(t, int(descriptions.Load()), 10*rounds)
	}, kfake.Ports(19092))
}
