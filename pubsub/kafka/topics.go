package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

// errNewLetterTopic ends a member whose dead-letter topic was deleted and created again. A client
// keeps the ID of the old one.
var errNewLetterTopic = errors.New("kafka: the dead-letter topic was created again")

// topicIDs tell topics from earlier ones with the same names. They are zero before Kafka 2.8.
type topicIDs struct{ records, letters [16]byte }

// findTopics checks that the topic and its dead-letter topic exist.
func (m *member) findTopics(ctx context.Context) (topicIDs, error) {
	topics, err := m.describeTopics(ctx, m.topic, DeadLetterTopic(m.topic, m.Name))
	if err != nil {
		return topicIDs{}, err
	}
	return topicIDs{records: topics[0].TopicID, letters: topics[1].TopicID}, nil
}

// describeTopics returns the metadata of topics in the order of their names.
func (m *member) describeTopics(ctx context.Context, names ...string) (topics []kmsg.MetadataResponseTopic, _ error) {
	request := kmsg.NewPtrMetadataRequest()
	request.AllowAutoTopicCreation = false
	for _, name := range names {
		request.Topics = append(request.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	ctx, cancel := context.WithTimeout(ctx, 3*requestTimeout) // longer than a dial, to try the next broker
	defer cancel()
	response, err := request.RequestWith(ctx, m.client)
	if err != nil {
		return nil, fmt.Errorf("cannot look up the topics: %w", err)
	}
	for _, name := range names {
		i := slices.IndexFunc(response.Topics, func(t kmsg.MetadataResponseTopic) bool { return t.Topic != nil && *t.Topic == name })
		if i < 0 {
			return nil, fmt.Errorf("the broker says nothing about topic %s", name)
		}
		t := response.Topics[i]
		switch err := kerr.ErrorForCode(t.ErrorCode); {
		case errors.Is(err, kerr.UnknownTopicOrPartition):
			return nil, fmt.Errorf("%w: topic %s must exist: %w", pubsub.ErrNotFound, name, err)
		case err != nil:
			return nil, fmt.Errorf("cannot look up topic %s: %w", name, err)
		}
		topics = append(topics, t)
	}
	return topics, nil
}

// checkTopicsRemain ends the member if a topic is deleted. A request about a topic cannot tell,
// because a broker gives the same error for a partition that has moved away.
func (m *member) checkTopicsRemain(ctx context.Context) {
	ids, err := m.findTopics(ctx)
	switch {
	case err != nil:
		m.failIfPermanent(err)
	case m.topicIDs == topicIDs{}: // the broker has no IDs to compare
	case ids.records != m.topicIDs.records:
		m.fail(fmt.Errorf("kafka: %w: topic %s was deleted and created again", pubsub.ErrNotFound, m.topic))
	case ids.letters != m.topicIDs.letters:
		m.fail(errNewLetterTopic)
	}
}
