package kafka

import (
	"context"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

func startAt(unixMilli int64) *groupStart {
	return newGroupStart(pubsub.Since(time.UnixMilli(unixMilli)))
}

func sinceNow() pubsub.Group { return pubsub.Group{Start: pubsub.Since(time.Now())} }

func setPartitions(t *testing.T, client *kgo.Client, topic string, count int32) {
	request := kmsg.NewPtrCreatePartitionsRequest()
	request.Topics = []kmsg.CreatePartitionsRequestTopic{{Topic: topic, Count: count}}
	response, err := request.RequestWith(t.Context(), client)
	require.NoError(t, err)
	require.NoError(t, kerr.ErrorForCode(response.Topics[0].ErrorCode))
}

// The file has the metadata as a quoted string.
func TestStartOfVersion1(t *testing.T) {
	const since = 1_800_000_000_123
	golden, err := os.ReadFile("testdata/metadata-start-v1.golden")
	require.NoError(t, err)
	metadata, err := strconv.Unquote(strings.TrimSpace(string(golden)))
	require.NoError(t, err)
	c, err := parseCommit("a.b", 65535, 300, metadata)
	require.NoError(t, err)
	requireSame(t, checkpoint{heads: []listedHead{{300, 0}, {301, 255}, {70_000, 3}}, end: 70_001}, c)
	o := newOrigin("kfake", [16]byte{1})
	require.Equal(t, o, parseOrigin(metadata))
	start := startAt(since + 1)
	start.lowerTo(metadata)
	require.EqualValues(t, since, start.unixMilli())
	require.Equal(t, metadata, start.addTo(c.metadata("a.b", 65535))+o.suffix())
}

func TestOnlyAWholeEarlierStartOfAKnownVersionCounts(t *testing.T) {
	plain := checkpoint{end: 5}.metadata(topic, 0)
	require.Equal(t, plain, newGroupStart(pubsub.Oldest).addTo(plain))
	earlier := strings.TrimPrefix(startAt(1000).addTo(plain), metadataPrefix)
	for name, test := range map[string]struct {
		metadata string
		want     int64
	}{
		"earlier":         {metadataPrefix + earlier, 1000},
		"the zero time":   {newGroupStart(pubsub.Since{}).addTo(plain), 0},
		"later":           {startAt(3000).addTo(plain), 2000},
		"beyond the bits": {startAt(1 << startBits).addTo(plain), 2000},
		"none":            {plain, 2000},
		"empty":           {"", 2000},
		"too short":       {metadataPrefix + earlier[:startLength-1] + earlier[startLength:], 2000},
		"newer version":   {metadataPrefix + "\r" + earlier[1:], 2000},
		"foreign":         {earlier, 2000},
	} {
		t.Run(name, func(t *testing.T) {
			start := startAt(2000)
			start.lowerTo(test.metadata)
			require.Equal(t, test.want, start.unixMilli())
		})
	}
}

// Partitions are added in order to add consumers, and the producer finds them first. The new consumer
// gets only the new partition, so it takes over no commit.
func TestAddedPartitionBeginsAtTheSinceOfItsGroup(t *testing.T) {
	for name, before := range map[string]func(*cluster){
		"a new group":                     func(*cluster) {},
		"an idle group without that time": func(c *cluster) { c.commitAsTool(1, checkpoint{end: 1}.metadata(topic, 0)) },
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, 1, func(t *testing.T, c *cluster) {
				c.produce(numbered(0, 1, 1)...)
				before(c)
				settle()
				first := c.start(sinceNow(), nil)
				settle()
				setPartitions(t, c.client(), topic, 2)
				c.produceTo(1, numbered(1, 2, 1)...)
				settle()
				second := c.start(sinceNow(), nil)
				time.Sleep(6 * time.Minute)
				require.Empty(t, first.numbers())
				require.Equal(t, []int{1, 2}, second.numbers())
			})
		})
	}
}

func TestGroupKeepsItsSinceThroughRestarts(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		first := time.Now()
		for i := range 3 {
			p := c.start(sinceNow(), nil)
			c.produce(numbered(i, 1, 1)...)
			settle()
			require.ErrorIs(t, p.stop(), context.Canceled)
			require.Equal(t, []int{i}, p.numbers())
		}
		start := newGroupStart(sinceNow().Start)
		start.lowerTo(c.committed(0).Metadata)
		require.Equal(t, first.UnixMilli(), start.unixMilli())
	})
}

// A partition without a commit need not be new, because the members of a new group commit one after another.
func TestNewGroupSkipsHistoryIfOnlySomePartitionsHaveCommits(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.produceTo(1, numbered(0, 1, 1)...)
		settle()
		c.commitAsTool(0, newGroupStart(sinceNow().Start).addTo(checkpoint{}.metadata(topic, 0)))
		c.produceTo(1, numbered(1, 1, 1)...)
		settle()
		p := c.start(sinceNow(), nil)
		settle()
		require.Equal(t, []int{1}, p.numbers())
	})
}

func TestAddedPartitionWaitsWhileTheSinceOfItsGroupIsUnknown(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		c.commitAsTool(0, newGroupStart(sinceNow().Start).addTo(checkpoint{}.metadata(topic, 0)))
		c.produceTo(0, numbered(0, 1, 1)...)
		c.produceTo(1, numbered(1, 1, 1)...)
		settle()
		outage := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetFetch}, Err: kerr.UnknownServerError, Count: -1, When: func(r kmsg.Request) bool {
			request := r.(*kmsg.OffsetFetchRequest)
			return len(request.Groups) > 0 && request.Groups[0].Topics == nil
		}})
		p := c.start(sinceNow(), nil)
		time.Sleep(time.Minute)
		require.Equal(t, []int{0}, p.numbers())
		require.ErrorIs(t, p.Err(), kerr.UnknownServerError)
		outage.Remove()
		time.Sleep(time.Minute)
		require.Equal(t, []int{0, 1}, p.numbers())
		require.NoError(t, p.Err())
	})
}

// An operator deletes a stopped group, so that it skips its backlog.
func TestDeletedGroupForgetsItsSince(t *testing.T) {
	inCluster(t, 1, func(t *testing.T, c *cluster) {
		first := c.start(sinceNow(), nil)
		settle()
		require.ErrorIs(t, first.stop(), context.Canceled)
		c.produce(numbered(0, 1, 1)...)
		settle()
		response, err := (&kmsg.DeleteGroupsRequest{Groups: []string{groupName}}).RequestWith(t.Context(), c.client())
		require.NoError(t, err)
		require.Zero(t, response.Groups[0].ErrorCode)
		second := c.start(sinceNow(), nil)
		settle()
		c.produce(numbered(1, 1, 1)...)
		settle()
		require.Equal(t, []int{1}, second.numbers())
	})
}
