package kafka

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/parley-go/parley/internal/wait"
)

// letterLoop produces the dead letters, and settles each record after Kafka has stored its letter.
func (m *member) letterLoop(ctx context.Context) {
	for ctx.Err() == nil {
		letters := m.window.nextLetters()
		if len(letters) == 0 {
			m.problems.set(lettersProblem, nil)
			select {
			case <-m.window.wakeLetters:
			case <-ctx.Done():
			}
			continue
		}
		err := m.storeLetters(ctx, letters)
		if ctx.Err() != nil {
			return
		}
		m.report(lettersProblem, err)
		if err != nil {
			_ = wait.Sleep(ctx, retryPause) // the condition of the loop notices the end
		}
	}
}

// storeLetters returns the error of one of the letters that are not stored. Kafka refuses a batch
// as a whole if it is too large, so each of its letters then gets a batch of its own.
func (m *member) storeLetters(ctx context.Context, letters []letter) error {
	failed, err := m.produceLetters(ctx, letters)
	if !errors.Is(err, kerr.MessageTooLarge) && !errors.Is(err, kerr.RecordListTooLarge) {
		return err
	}
	if len(letters) == 1 {
		return fmt.Errorf("%w; raise max.message.bytes of that topic, or kgo.ProducerBatchMaxBytes", err)
	}
	var first error
	for _, l := range failed {
		err := m.storeLetters(ctx, []letter{l})
		first = cmp.Or(first, err)
	}
	return first
}

// produceLetters settles the records of the letters that Kafka stores. It returns the other
// letters, and the error of one of them.
func (m *member) produceLetters(ctx context.Context, letters []letter) (failed []letter, err error) {
	topic := DeadLetterTopic(m.topic, m.Name)
	records := make([]*kgo.Record, len(letters))
	sources := make(map[*kgo.Record]letter, len(letters))
	for i, l := range letters {
		records[i] = l.toRecord(topic)
		sources[records[i]] = l
	}
	if d := m.throttler.produceDelay(); d > 0 {
		_ = wait.Sleep(ctx, d) // the client notices the end
	}
	var stored []letter
	for _, result := range m.client.ProduceSync(ctx, records...) {
		l := sources[result.Record]
		if result.Err == nil {
			stored = append(stored, l)
			continue
		}
		failed = append(failed, l)
		err = fmt.Errorf("cannot store offset %d of partition %d as a dead letter in topic %s: %w", l.offset, l.partition, topic, result.Err)
	}
	m.window.lettersStored(stored)
	return failed, err
}

// countLetters asks Kafka how many dead letters their topic has. After an error, the old count stays.
func (m *member) countLetters(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	name := DeadLetterTopic(m.topic, m.Name)
	topic, _, err := m.describeTopic(ctx, name)
	if err != nil {
		return
	}
	var ids []int32
	for _, p := range topic.Partitions {
		ids = append(ids, p.Partition)
	}
	starts, ends, err := m.findBounds(ctx, name, ids)
	if err != nil {
		return
	}
	count := 0
	for id, end := range ends {
		count += int(max(end-starts[id], 0))
	}
	m.window.setDeadLetters(count)
}

func (l letter) toRecord(topic string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Value: l.value}
	if l.key != "" {
		r.Key = []byte(l.key)
	}
	added := []kgo.RecordHeader{
		{Key: "parley.reason", Value: []byte(l.reason)},
		{Key: "parley.partition", Value: strconv.AppendInt(nil, int64(l.partition), 10)},
		{Key: "parley.offset", Value: strconv.AppendInt(nil, l.offset, 10)},
		{Key: "parley.deliveries", Value: strconv.AppendInt(nil, int64(l.lastDelivery), 10)},
	}
	kept := slices.DeleteFunc(slices.Clone(l.headers), func(h kgo.RecordHeader) bool { // a redelivered letter has them already
		return slices.ContainsFunc(added, func(a kgo.RecordHeader) bool { return a.Key == h.Key })
	})
	r.Headers = slices.Concat(kept, added)
	return r
}
