package kafka

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/internal/group"
)

// A pubsub.Offset has the partition in its upper 16 bits, and Kafka's offset plus 1 in the others.
const (
	offsetBits   = 48
	maxOffset    = 1<<offsetBits - 2
	maxPartition = 1<<(64-offsetBits) - 1
)

// Split returns the partition and Kafka's offset for the Offset of a message from Consume, or of a
// Status from a Monitor. These Offsets are unique within a topic, and have gaps.
func Split(o pubsub.Offset) (partition int32, offset int64) {
	return int32(o >> offsetBits), int64(o&(1<<offsetBits-1)) - 1
}

// Estimates of the memory that comes on top of keys and values.
const (
	recordOverhead = 200
	headerOverhead = 48
)

// A record is a copy of a kgo.Record. The original would keep its whole response in memory.
type record struct {
	partition int32
	isMarker  bool // it ends a transaction, and is no message
	offset    int64
	epoch     int32 // of the leader that has stored it
	time      time.Time
	key       string
	value     []byte
	headers   []kgo.RecordHeader
	size      int // an estimate of its memory

	// These fields are for a head.
	deliveries int           // those that have failed and count
	lease      group.LeaseID // of the latest delivery, until its result is known
	canceled   bool          // the consumer has ended that delivery, so a failure does not count
	hasFailed  bool          // a handler of this owner has returned an error
	exhausted  bool          // it waits until its dead letter is stored
}

func copyRecord(from *kgo.Record) *record {
	r := &record{
		partition: from.Partition, isMarker: from.Attrs.IsControl(), offset: from.Offset, epoch: from.LeaderEpoch, time: from.Timestamp,
		key: string(from.Key), value: bytes.Clone(from.Value), headers: slices.Clone(from.Headers),
		size: recordOverhead + len(from.Key) + len(from.Value),
	}
	for i, h := range r.headers {
		r.headers[i] = kgo.RecordHeader{Key: strings.Clone(h.Key), Value: bytes.Clone(h.Value)}
		r.size += headerOverhead + len(h.Key) + len(h.Value)
	}
	return r
}

// id returns the Offset of the message, which also names it in the group.State.
func (r *record) id() uint64 { return uint64(r.partition)<<offsetBits | uint64(r.offset+1) }

// message returns a message that shares nothing with the record, because a handler may change it.
func (r *record) message(topic string, delivery int) pubsub.Message {
	m := pubsub.Message{Topic: topic, Offset: pubsub.Offset(r.id()), Time: r.time, Key: r.key, Value: bytes.Clone(r.value), Delivery: delivery}
	if len(r.headers) > 0 {
		m.Headers = make(map[string]string, len(r.headers))
	}
	for _, h := range r.headers {
		m.Headers[h.Key] = string(h.Value)
	}
	return m
}
