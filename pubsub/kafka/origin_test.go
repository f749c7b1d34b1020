package kafka

import (
	"context"
	"math/rand/v2"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

// The file has the metadata as a quoted string.
func TestOriginOfVersion1(t *testing.T) {
	golden, err := os.ReadFile("testdata/metadata-origin-v1.golden")
	require.NoError(t, err)
	metadata, err := strconv.Unquote(strings.TrimSpace(string(golden)))
	require.NoError(t, err)
	c, err := parseCommit("a.b", 65535, 300, metadata)
	require.NoError(t, err)
	requireSame(t, checkpoint{heads: []listedHead{{300, 0}, {301, 255}, {70_000, 3}}, end: 70_001}, c)
	want := newOrigin("kfake", [16]byte{1})
	require.Equal(t, want, parseOrigin(metadata))
	require.Equal(t, metadata, c.metadata("a.b", 65535)+want.suffix())
}

func TestOnlyAWholeOriginOfAKnownVersionCounts(t *testing.T) {
	sim.Seeds(t, 20, func(t *testing.T, seed uint64) {
		random := rand.New(rand.NewPCG(seed, 3))
		o := origin{random.Uint32(), random.Uint32()}
		plain := checkpoint{end: random.Int64N(maxOffset)}.metadata(topic, 0)
		require.Equal(t, o, parseOrigin(plain+o.suffix()))
		for _, metadata := range []string{
			plain,
			plain + o.suffix()[:random.IntN(originLength)],
			plain + o.suffix() + "\n",
			plain + "\r" + o.suffix()[1:],
			"foreign" + o.suffix(),
		} {
			require.Zero(t, parseOrigin(metadata))
		}
	})
}

// withoutTopicIDs makes commits name their topic, as before Kafka 4.2.
func withoutTopicIDs() kfake.Opt { return kfake.MaxVersions(kversion.V4_0_0()) }

func (c *cluster) createTopicAgain() {
	require.NoError(c.t, c.DeleteTopic(topic))
	require.NoError(c.t, c.CreateTopic(topic, 1, nil))
}

func TestATopicThatIsCreatedAgainIsReadFromItsStart(t *testing.T) {
	for _, head := range []int{-1, 0, 7} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 20, 20)...)
			c.leaveUnsettled(func(n int) bool { return n == head })
			old := c.committed(0)
			c.createTopicAgain()
			c.commitWithEpoch(old.Offset, old.LeaderEpoch, old.Metadata)

			p := c.start(pubsub.Group{Start: pubsub.Since(time.Now().Add(time.Hour))}, nil)
			settle()
			require.Contains(t, p.logged(), "an earlier topic")
			plain, err := parseCommit(topic, 0, c.committed(0).Offset, c.committed(0).Metadata)
			require.NoError(t, err)
			requireSame(t, checkpoint{}, plain) // so that a release without origins skips nothing either
			c.produce(numbered(100, 50, 50)...)
			settle()
			require.Equal(t, numbers(100, 50), p.numbers())
		}, withoutTopicIDs())
	}
}

func TestACommitFromAnotherClusterOrWithoutAnOriginCounts(t *testing.T) {
	for _, suffix := range []string{"", newOrigin("other", [16]byte{1}).suffix()} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 10, 10)...)
			c.commitAsTool(2, checkpoint{heads: []listedHead{{offset: 2}}, end: 9}.metadata(topic, 0)+suffix)
			p := c.start(pubsub.Group{}, nil)
			settle()
			require.Equal(t, []int{2, 9}, p.numbers())
			require.Empty(t, p.logged())
			require.Equal(t, newOrigin("kfake", c.TopicInfo(topic).TopicID), parseOrigin(c.committed(0).Metadata))
		})
	}
}

// A tool that mirrors a group keeps the metadata, but translates the name of the topic or the offset.
func TestACommitThatAToolHasTranslatedCounts(t *testing.T) {
	for _, metadata := range []string{checkpoint{end: 8}.metadata("old."+topic, 0), checkpoint{end: 500}.metadata(topic, 0)} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			c.produce(numbered(0, 10, 10)...)
			c.commitAsTool(8, metadata+newOrigin("kfake", [16]byte{1}).suffix())
			p := c.start(pubsub.Group{}, nil)
			settle()
			require.Equal(t, []int{8, 9}, p.numbers())
		})
	}
}

// hideTopicIDs answers the member's questions for a topic as a broker before Kafka 2.8 would.
func (c *cluster) hideTopicIDs(hidden *atomic.Bool) {
	brokers, err := kmsg.NewPtrMetadataRequest().RequestWith(c.t.Context(), c.client())
	require.NoError(c.t, err)
	c.ControlKey(int16(kmsg.Metadata), func(r kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		request := r.(*kmsg.MetadataRequest)
		if !hidden.Load() || len(request.Topics) != 1 {
			return nil, nil, false
		}
		response := *brokers
		response.Version = request.Version
		response.Topics = nil
		for _, t := range brokers.Topics {
			if *t.Topic == orEmpty(request.Topics[0].Topic) {
				t.TopicID = [16]byte{}
				response.Topics = append(response.Topics, t)
			}
		}
		return &response, nil, true
	})
}

func TestABrokerWithoutTopicIDsDoesNotEndConsume(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		var hidden atomic.Bool
		c.hideTopicIDs(&hidden)
		p := c.start(pubsub.Group{}, nil)
		settle()
		c.produce(numbered(0, 1, 1)...)
		c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Topic: topic, Err: kerr.UnknownTopicOrPartition, Count: 3})
		hidden.Store(true)
		settle()
		hidden.Store(false)
		c.produce(numbered(1, 1, 1)...)
		settle()
		require.Equal(t, []int{0, 1}, p.numbers())
		require.NoError(t, p.Err())
		require.NotContains(t, p.logged(), "created again")
	}, withoutTopicIDs())
}

// The idle member gets the partition of a topic that was created again after the member had started.
func TestAnIdleMemberDoesNotTakeTheNewTopicForTheOldOne(t *testing.T) {
	for _, hasOrigin := range []bool{false, true} {
		inCluster(t, 1, func(t *testing.T, c *cluster) {
			owner := c.start(pubsub.Group{}, nil)
			settle()
			idle := c.start(pubsub.Group{}, nil)
			settle()
			held := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Err: kerr.UnstableOffsetCommit, Count: -1})
			require.ErrorIs(t, owner.stop(), context.Canceled)
			settle()
			c.createTopicAgain()
			c.produce(numbered(0, 10, 10)...)
			metadata := checkpoint{end: 5}.metadata(topic, 0)
			if hasOrigin {
				metadata += newOrigin("kfake", c.TopicInfo(topic).TopicID).suffix()
			}
			c.commitAsMember(5, metadata)
			held.Remove()
			require.ErrorIs(t, idle.result(t), pubsub.ErrNotFound)
			require.Equal(t, metadata, c.committed(0).Metadata)
		}, withoutTopicIDs())
	}
}

func (c *cluster) commitAsMember(offset int64, metadata string) {
	group := c.GroupInfo(groupName)
	request := kmsg.NewPtrOffsetCommitRequest()
	request.Group, request.MemberID, request.Generation = groupName, group.Members[0].MemberID, group.Epoch
	request.Topics = []kmsg.OffsetCommitRequestTopic{{
		Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: offset, LeaderEpoch: noEpoch, Metadata: &metadata}},
	}}
	response, err := request.RequestWith(c.t.Context(), c.client())
	require.NoError(c.t, err)
	require.Zero(c.t, response.Topics[0].Partitions[0].ErrorCode)
}

// A release without origins would skip records after such a commit.
func TestNoCommitReachesATopicThatIsCreatedWhileTheMemberWaitsForLateBrokers(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		c.produce(numbered(0, 20, 20)...)
		p := c.start(pubsub.Group{Lease: 5900 * time.Millisecond}, nil)
		settle()
		require.NoError(t, c.DeleteTopic(topic))
		for p.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		time.Sleep(2 * retryPause)
		require.NoError(t, c.CreateTopic(topic, 1, nil))
		commits := c.commits.Load()
		require.ErrorIs(t, p.result(t), pubsub.ErrNotFound)
		require.Equal(t, commits, c.commits.Load())
	}, withoutTopicIDs())
}

func TestALateBrokerDoesNotEndConsume(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		deny := func(requests ...kmsg.Key) {
			fault := c.Fault(kfake.Fault{Keys: requests, Topic: topic, Err: kerr.UnknownTopicOrPartition, Count: -1})
			time.AfterFunc(2*time.Second, fault.Remove)
		}
		c.produce(numbered(0, 1, 1)...)
		deny(kmsg.Metadata)
		p := c.start(pubsub.Group{}, nil)
		settle()
		c.produce(numbered(1, 2, 1)...)
		deny(kmsg.Metadata, kmsg.OffsetCommit)
		settle()
		require.Equal(t, numbers(0, 3), p.numbers())
		require.NoError(t, p.Err())
	})
}
