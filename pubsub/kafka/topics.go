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

// findTopics checks that the topic and its dead-letter topic exist, and returns the ID of the first.
func (m *member) findTopics(ctx context.Context) ([16]byte, error) {
	topics, err := m.describeTopics(ctx, m.topic, DeadLetterTopic(m.topic, m.Name))
	if err != nil {
		return [16]byte{}, err
	}
	return topics[0].TopicID, nil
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
	id, err := m.findTopics(ctx)
	if err == nil && id != m.topicID && m.topicID != [16]byte{} {
		err = fmt.Errorf("%w: topic %s was deleted and created again", pubsub.ErrNotFound, m.topic)
	}
	m.failIfPermanent(err)
}
