package jetstream

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
)

// listStreams returns the topics that have streams with this broker's names, and their groups in order.
// A topic may have only groups.
func (b *Broker) listStreams(ctx context.Context) (map[string][]string, error) {
	groups := map[string][]string{}
	for offset := 0; ; {
		var page struct {
			Total   int
			Streams []string
		}
		if err := b.query(ctx, "STREAM.NAMES", fields{"offset": offset}, &page); err != nil {
			return nil, err
		}
		for _, stream := range page.Streams {
			names := splitStreamName(stream)
			if (len(names) == 2 || len(names) == 3) && names[0] == b.config.Prefix && streamName(names...) == stream {
				groups[names[1]] = append(groups[names[1]], names[2:]...)
			}
		}
		if offset += len(page.Streams); offset >= page.Total || len(page.Streams) == 0 {
			break
		}
	}
	for topic, names := range groups {
		slices.Sort(names)
		groups[topic] = slices.Compact(names)
	}
	return groups, nil
}

// ListTopics describes the topics with Config.Prefix, sorted by name. Topic.Damage says why this
// package cannot use a stream.
//
// ListTopics waits for elections for a quarter of Config.Timeout in all. A topic that then has no
// leader says so in Topic.Damage, and its offsets and size may be out of date.
func (b *Broker) ListTopics(ctx context.Context) (topics []pubsub.Topic, err error) {
	defer addCause(ctx, &err)
	all, err := b.listStreams(ctx)
	if err != nil {
		return nil, err
	}
	pauses := 8 // for all topics together, so that those without a majority do not hide the others
	for name, groups := range all {
		info, err := b.streamSettings(ctx, b.topicStream(name))
		for ; err == nil && isLeaderless(info.Cluster) && pauses > 0; pauses-- {
			b.sleep(ctx, b.config.Timeout/32, nil)
			info, err = b.streamSettings(ctx, b.topicStream(name))
		}
		s := info.State
		t := pubsub.Topic{Name: name, First: pubsub.Offset(max(s.FirstSeq, 1)), Next: pubsub.Offset(s.LastSeq + 1), Bytes: int64(s.Bytes), Groups: groups}
		switch {
		case errors.Is(err, js.ErrStreamNotFound) && len(groups) == 0:
			continue
		case errors.Is(err, js.ErrStreamNotFound):
			t.Damage = deletedTopicError(name, groups[0]).Error()
		case errors.Is(err, pubsub.ErrCorrupt) || errors.Is(err, pubsub.ErrNewerFormat):
			t.Damage = err.Error()
		case err != nil:
			return nil, err
		case isLeaderless(info.Cluster):
			t.Damage = fmt.Sprintf("jetstream: stream %s has no leader, so its offsets may be out of date: check the NATS servers", info.Config.Name)
		}
		topics = append(topics, t)
	}
	slices.SortFunc(topics, func(a, b pubsub.Topic) int { return cmp.Compare(a.Name, b.Name) })
	return topics, nil
}

// DeleteTopic deletes a topic with its messages and groups. It deletes nothing if another program
// or a newer release has made one of their streams. After ErrUnavailable a part may be left, so call
// DeleteTopic again.
//
// Stop the producers and consumers first, so that they do not create the topic again. nats-server removes
// the files of a stream in the background. If a stream with that name is created and deleted again
// meanwhile, the server keeps its messages and reports success. The next topic with that name then
// delivers them, until you delete it again.
func (b *Broker) DeleteTopic(ctx context.Context, topic string) (err error) {
	defer addCause(ctx, &err)
	if err := pubsub.CheckName("topic", topic); err != nil {
		return err
	}
	info, err := b.streamSettings(ctx, b.topicStream(topic))
	if err != nil {
		return err
	}
	if err := b.deleteGroups(ctx, topic, func(*storedGroup) bool { return true }); err != nil {
		return err
	}
	if err := b.call(ctx, "STREAM.DELETE."+info.Config.Name, nil, nil); err != nil {
		return err
	}
	b.forgetTopic(topic)
	_ = b.conn.Publish(b.subject("wake", "topic", topic, eventDeleted), nil) // readers also poll

	// A consumer that restarts at once may have created its group again, for the deleted stream.
	return b.deleteGroups(ctx, topic, func(g *storedGroup) bool {
		return g.info.Config.Metadata[metaTopicID] == info.Config.Metadata[metaTopicID]
	})
}

func (b *Broker) deleteGroups(ctx context.Context, topic string, matches func(*storedGroup) bool) error {
	all, err := b.listStreams(ctx)
	if err != nil {
		return err
	}
	var groups []*storedGroup
	for _, name := range all[topic] {
		g, err := b.loadGroupWith(ctx, topic, name, b.streamSettings)
		if ignore(pubsub.ErrNotFound, err) != nil {
			return fmt.Errorf("group %q: %w", name, err)
		}
		if err == nil && matches(g) {
			groups = append(groups, g)
		}
	}
	for _, g := range groups {
		if err := g.delete(ctx); ignore(pubsub.ErrNotFound, err) != nil {
			return err
		}
	}
	return nil
}
