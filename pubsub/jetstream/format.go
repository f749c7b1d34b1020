package jetstream

// This file defines what the package stores in JetStream. With the default prefix:
//
//	stream parley=TOPIC          format 1, subjects parley.topic.TOPIC.PARTITION
//	stream parley=TOPIC=GROUP    format 2, subjects parley.group.ID.journal (see journal.go)
//	                                       and parley.group.ID.letter.RANDOM (see letters.go)
//
// A group exists if its stream exists. ID is random, so that the consumers of a deleted
// group cannot change a new group with the same name. format1_group.go describes groups of format 1.
//
// The payload of a message is its value. All other fields are in the header Parley, encoded
// like the query of a URL. Headers are repeated as NATS headers for plain clients. The sequence
// of a message in the topic's stream is its offset. The server announces each stored message on
// parley.wake.topic.TOPIC.PARTITION.

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/cespare/xxhash/v2"
	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream/internal/header"
)

const (
	topicFormat       = "1"
	partitionedFormat = "1"
	groupFormat       = "2"

	// The metadata of streams.
	metaFormat     = "parley.format"
	metaPartitions = "parley.partitions"
	metaTopicID    = "parley.topic-id" // random, to recognize a topic that was created again
	metaID         = "parley.id"
	metaStart      = "parley.start"
	metaUpgraded   = "parley.upgraded-from" // the format that a group had before
)

func checkFormat(config js.StreamConfig) error {
	newest := topicFormat
	if config.Metadata[metaID] != "" {
		newest = groupFormat
	}
	switch version, n := config.Metadata[metaFormat], partitionsOf(config); {
	case version != "" && version != partitionedFormat && version != newest:
		return fmt.Errorf("%w: stream %s has format %q, this package reads up to format %s", pubsub.ErrNewerFormat, config.Name, version, newest)
	case version == "" || n < 1 || n > maxPartitions:
		return fmt.Errorf("%w: stream %s lacks the metadata of this package: another program made it, or its server is older than 2.10", pubsub.ErrCorrupt, config.Name)
	}
	return nil
}

func partitionsOf(config js.StreamConfig) int {
	n, _ := strconv.Atoi(config.Metadata[metaPartitions]) // after an error, checkFormat rejects n
	return n
}

// escape replaces dots, which separate the tokens of subjects.
func escape(name string) string { return strings.ReplaceAll(name, ".", "~") }

func (b *Broker) topicStream(topic string) string { return streamName(b.config.Prefix, topic) }

func (b *Broker) groupStream(topic, group string) string {
	return streamName(b.config.Prefix, topic, group)
}

// streamName joins names. The result is a directory of the server, whose file system may
// ignore case. So a name with capital letters gets a hash.
func streamName(names ...string) string {
	name := escape(strings.Join(names, "="))
	if name != strings.ToLower(name) {
		name += fmt.Sprintf("+%016x", xxhash.Sum64String(name))
	}
	return name
}

// splitStreamName is the reverse of streamName.
func splitStreamName(name string) []string {
	name, _, _ = strings.Cut(name, "+")
	return strings.Split(strings.ReplaceAll(name, "~", "."), "=")
}

// subject joins the prefix and the tokens.
func (b *Broker) subject(tokens ...string) string {
	var subject strings.Builder
	subject.WriteString(escape(b.config.Prefix))
	for _, token := range tokens {
		subject.WriteString("." + escape(token))
	}
	return subject.String()
}

func newMsg(subject, encodedHeader string, data []byte) *nats.Msg {
	return &nats.Msg{Subject: subject, Header: nats.Header{header.Name: {encodedHeader}}, Data: data}
}

// decode returns a copy of the message or the dead letter in r. After an error, the result
// has the fields that could be read.
func (r record) decode(topic string) (d pubsub.DeadLetter, err error) {
	d.Message = pubsub.Message{Topic: topic, Offset: pubsub.Offset(r.sequence), Time: r.time, Value: slices.Clone(r.data)}
	for name, values := range r.header {
		if !header.IsReserved(name) {
			if d.Headers == nil {
				d.Headers = map[string]string{}
			}
			d.Headers[name] = values[len(values)-1]
		}
	}
	if err := header.Decode(r.header.Get(header.Name), &d); err != nil {
		return d, fmt.Errorf("%w: header of message %d of topic %q: %w", pubsub.ErrCorrupt, r.sequence, topic, err)
	}
	return d, nil
}

// decodeMessage is like decode for a record of a topic.
func (r record) decodeMessage(topic string) (pubsub.Message, error) {
	d, err := r.decode(topic)
	// An operator may have published a copy of a dead letter, with its header.
	d.Offset, d.Time, d.Delivery = pubsub.Offset(r.sequence), r.time, 0
	return d.Message, err
}
