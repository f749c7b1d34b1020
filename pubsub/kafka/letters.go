package kafka

import (
	"context"
	"fmt"
	"slices"
	"strconv"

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
		stored, err := m.produceLetters(ctx, letters)
		m.window.lettersStored(stored)
		if err != nil && ctx.Err() == nil {
			m.report(lettersProblem, err)
			_ = wait.Sleep(ctx, retryPause) // the condition of the loop notices the end
		}
	}
}

// produceLetters returns the letters that Kafka has stored, and the error of one of the others.
func (m *member) produceLetters(ctx context.Context, letters []letter) (stored []letter, err error) {
	topic := DeadLetterTopic(m.topic, m.Name)
	records := make([]*kgo.Record, len(letters))
	sources := make(map[*kgo.Record]letter, len(letters))
	for i, l := range letters {
		records[i] = l.toRecord(topic)
		sources[records[i]] = l
	}
	for _, result := range m.client.ProduceSync(ctx, records...) {
		l := sources[result.Record]
		if result.Err == nil {
			stored = append(stored, l)
		} else {
			err = fmt.Errorf("cannot store offset %d of partition %d as a dead letter in topic %s: %w", l.offset, l.partition, topic, result.Err)
		}
	}
	return stored, err
}

func (l letter) toRecord(topic string) *kgo.Record {
	r := &kgo.Record{Topic: topic, Value: l.value}
	if l.key != "" {
		r.Key = []byte(l.key)
	}
	r.Headers = slices.Concat(l.headers, []kgo.RecordHeader{
		{Key: "parley.reason", Value: []byte(l.reason)},
		{Key: "parley.partition", Value: strconv.AppendInt(nil, int64(l.partition), 10)},
		{Key: "parley.offset", Value: strconv.AppendInt(nil, l.offset, 10)},
		{Key: "parley.deliveries", Value: strconv.AppendInt(nil, int64(l.lastDelivery), 10)},
	})
	return r
}
