package jetstream

// The files format1_*.go serve groups of format 1, which release 2 has written. A group keeps
// that format while consumers of release 2 run. Then format1_upgrade.go converts it.
//
//	stream parley=TOPIC          consumers GROUP=ID=PARTITION
//	stream parley=TOPIC=GROUP    subjects parley.group.ID.dead.OFFSET
//	  consumer GROUP=ID=redelivered   and parley.group.ID.redelivered.OFFSET
//
// The server announces each redelivered message on parley.wake.group.ID.OFFSET.

import (
	"cmp"
	"context"
	"strconv"
	"time"

	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
)

// A partition is a JetStream consumer that delivers one message at a time.
type partition struct {
	stream, consumer, subject string
	start                     uint64
}

// path is the name of the consumer in the endpoints of the API.
func (p partition) path() string { return p.stream + "." + p.consumer }

// partitions lists the consumers of format 1. The last one has the redelivered dead letters.
func (g *storedGroup) partitions() (all []partition) {
	b, prefix := g.broker, escape(g.name)+"="+g.id+"="
	for i := range partitionsOf(g.info.Config) {
		number := strconv.Itoa(i)
		all = append(all, partition{b.topicStream(g.topic), prefix + number, b.subject("topic", g.topic, number), g.start})
	}
	return append(all, partition{g.stream, prefix + redelivered, g.subject(redelivered, "*"), 1})
}

// openPartitions opens the consumers of one group of the Broker at a time. A connection keeps only
// its latest notice of a missing permission, so concurrent callers would miss theirs.
func (g *storedGroup) openPartitions(ctx context.Context, lease time.Duration) error {
	b := g.broker
	select {
	case b.openingPartitions <- struct{}{}:
		defer func() { <-b.openingPartitions }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for _, p := range g.partitions() {
		if err := b.openPartition(ctx, p, lease); err != nil {
			return err
		}
	}
	return nil
}

// openPartition creates the consumer, or extends its lease. It never shortens the lease,
// because running calls of Consume rely on it.
func (b *Broker) openPartition(ctx context.Context, p partition, lease time.Duration) error {
	request := fields{"stream_name": p.stream, "action": "create", "config": js.ConsumerConfig{
		Durable: p.consumer, FilterSubject: p.subject, DeliverPolicy: js.DeliverByStartSequencePolicy, OptStartSeq: p.start,
		AckPolicy: js.AckExplicitPolicy, AckWait: lease, MaxAckPending: 1,
	}}
	var info js.ConsumerInfo
	err := b.getOrCreate(ctx,
		func() error { return b.query(ctx, "CONSUMER.INFO."+p.path(), nil, &info) },
		func() error { return b.call(ctx, "CONSUMER.CREATE."+p.path(), request, &info) })
	if err != nil || info.Config.AckWait >= lease {
		return err
	}
	request["action"] = "update"
	return b.call(ctx, "CONSUMER.CREATE."+p.path(), request, nil)
}

func (b *Broker) partitionInfo(ctx context.Context, p partition) (info js.ConsumerInfo, err error) {
	err = b.queryLeader(ctx, "CONSUMER.INFO."+p.path(), nil, &info)
	return info, err
}

// partitionedStatus reads the oldest unsettled message of each partition, so its numbers are not
// from one instant.
func (g *storedGroup) partitionedStatus(ctx context.Context) (status pubsub.Status, err error) {
	for _, p := range g.partitions() {
		if err := g.addStatus(ctx, p, &status); err != nil {
			return pubsub.Status{}, err
		}
	}
	status.DeadLetters, err = g.countDeadLetters(ctx)
	return status, err
}

func (g *storedGroup) addStatus(ctx context.Context, p partition, status *pubsub.Status) error {
	info, err := g.broker.partitionInfo(ctx, p)
	if err != nil {
		return err
	}
	r, err := g.broker.getRecord(ctx, p.stream, fields{"seq": max(p.start, info.AckFloor.Stream+1), "next_by_subj": p.subject})
	if err != nil {
		return ignore(pubsub.ErrNotFound, err)
	}
	// The server counts new messages in the background, so the count may lack r.
	status.Leased += info.NumAckPending
	status.Waiting += max(int(info.NumPending), 1-info.NumAckPending)
	if d, _ := r.decode(g.topic); d.Offset <= cmp.Or(status.Oldest, d.Offset) { // a corrupt message counts too
		status.Oldest, status.OldestTime = d.Offset, d.Time
	}
	return nil
}

func (g *storedGroup) deletePartitions(ctx context.Context) error {
	for _, p := range g.partitions() {
		if err := g.broker.call(ctx, "CONSUMER.DELETE."+p.path(), nil, nil); ignore(pubsub.ErrNotFound, err) != nil {
			return err
		}
	}
	return nil
}
