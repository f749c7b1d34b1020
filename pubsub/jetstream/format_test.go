package jetstream_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

// A storedStream is all that a server stores for a stream. The files streams.json list them.
type storedStream struct {
	Name        string
	Subjects    []string
	AllowDirect bool
	Discard     js.DiscardPolicy
	RePublish   *js.RePublish
	Metadata    map[string]string
	Messages    []storedMessage
	Consumers   []storedConsumer
}

type storedMessage struct {
	Sequence uint64
	Subject  string
	Header   nats.Header
	Data     []byte
}

type storedConsumer struct {
	Config                js.ConsumerConfig
	Acknowledged, Pending int // numbers of messages
}

func dumpStream(t *testing.T, operator js.JetStream, name string) storedStream {
	stream := must(operator.Stream(t.Context(), name))
	config := stream.CachedInfo().Config
	maps.DeleteFunc(config.Metadata, func(key, _ string) bool { return strings.HasPrefix(key, "_nats") })
	s := storedStream{
		Name: name, Subjects: config.Subjects, AllowDirect: config.AllowDirect, Discard: config.Discard,
		RePublish: config.RePublish, Metadata: config.Metadata,
	}
	for i := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(t.Context(), i+1)
		if err != nil {
			require.ErrorIs(t, err, js.ErrMsgNotFound)
			continue
		}
		maps.DeleteFunc(m.Header, func(key string, _ []string) bool { return strings.HasPrefix(key, "Nats-") && key != js.MsgIDHeader })
		s.Messages = append(s.Messages, storedMessage{m.Sequence, m.Subject, m.Header, m.Data})
	}
	for info := range stream.ListConsumers(t.Context()).Info() {
		info.Config.Metadata = nil
		s.Consumers = append(s.Consumers, storedConsumer{info.Config, int(info.AckFloor.Consumer), info.NumAckPending})
	}
	slices.SortFunc(s.Consumers, func(a, b storedConsumer) int { return cmp.Compare(a.Config.Name, b.Config.Name) })
	return s
}

func readStreams(t *testing.T, release string) (streams []storedStream) {
	require.NoError(t, json.Unmarshal(must(os.ReadFile("testdata/"+release+"/streams.json")), &streams))
	return streams
}

// restoreStreams gives a server the streams that a release has written.
func restoreStreams(t *testing.T, operator js.JetStream, release string) {
	ctx := t.Context()
	for _, s := range readStreams(t, release) {
		stream := must(operator.CreateStream(ctx, js.StreamConfig{
			Name: s.Name, Subjects: s.Subjects, AllowDirect: s.AllowDirect, Discard: s.Discard, RePublish: s.RePublish, Metadata: s.Metadata,
		}))
		for _, m := range s.Messages {
			for {
				ack := must(operator.PublishMsg(ctx, &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}))
				if ack.Sequence == m.Sequence {
					break
				}
				require.NoError(t, stream.DeleteMsg(ctx, ack.Sequence))
			}
		}
		for _, c := range s.Consumers {
			consumer := must(stream.CreateConsumer(ctx, c.Config))
			for range c.Acknowledged {
				require.NoError(t, must(consumer.Next()).DoubleAck(ctx))
			}
			for range c.Pending {
				must(consumer.Next())
			}
		}
	}
}

func TestNewStreamsAreLikeThoseOfRelease3(t *testing.T) {
	broker, operator := setUp(t, jetstream.Config{Partitions: 4})
	for i, key := range strings.Fields("ada ada ada bob bob bob ada eve eve") {
		must(broker.Append(t.Context(), "orders", key, fmt.Append(nil, "order ", i+1), pubsub.Header{Name: "trace", Value: "a=b"}))
	}
	rejectAll(t, broker, "")
	describe := func(streams ...storedStream) string {
		streams[1].Messages = nil // they have times; TestBinaryFormats checks their layout
		return regexp.MustCompile(`[A-Z2-7]{12,}`).ReplaceAllString(string(must(json.Marshal(streams))), "ID")
	}
	got := describe(dumpStream(t, operator, "parley=orders"), dumpStream(t, operator, "parley=orders=billing"))
	require.JSONEq(t, describe(readStreams(t, "release3")...), got)
}
