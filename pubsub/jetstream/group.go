package jetstream

// This file creates, changes and deletes the stream of a group.

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	js "github.com/nats-io/nats.go/jetstream"

	"github.com/parley-go/parley/pubsub"
)

// The size of a group's stream in an account that requires one.
const minGroupBytes, maxGroupBytes = 4 << 20, 64 << 20

// A storedGroup describes the stream of a group at the time when it was loaded.
type storedGroup struct {
	broker                  *Broker
	topic, name, stream, id string
	start                   uint64
	info                    js.StreamInfo
}

func (b *Broker) newGroup(topic, name string, info js.StreamInfo) (*storedGroup, error) {
	id := info.Config.Metadata[metaID]
	start, err := strconv.ParseUint(info.Config.Metadata[metaStart], 10, 64)
	if err != nil || start == 0 || isInvalidToken(id) {
		return nil, fmt.Errorf("%w: stream %s has an invalid %s or %s", pubsub.ErrCorrupt, info.Config.Name, metaStart, metaID)
	}
	return &storedGroup{broker: b, topic: topic, name: name, stream: info.Config.Name, id: id, start: start, info: info}, nil
}

func (g *storedGroup) isPartitioned() bool {
	return g.info.Config.Metadata[metaFormat] == partitionedFormat
}

func (g *storedGroup) wasUpgraded() bool { return g.info.Config.Metadata[metaUpgraded] != "" }

// subject returns a subject of the group's stream.
func (g *storedGroup) subject(tokens ...string) string {
	return g.broker.subject(append([]string{"group", g.id}, tokens...)...)
}

// subjects returns all subjects of format 2.
func (g *storedGroup) subjects() []string {
	return []string{g.subject("journal"), g.subject("letter", "*")}
}

// wakeSubject returns a subject for messages between consumers. No stream stores them.
func (g *storedGroup) wakeSubject(tokens ...string) string {
	return g.broker.subject(append([]string{"wake", "group", g.id}, tokens...)...)
}

func (g *storedGroup) reader(filter string) streamReader {
	return streamReader{broker: g.broker, name: g.stream, filter: filter, direct: g.info.Config.AllowDirect}
}

func (b *Broker) loadGroup(ctx context.Context, topic, name string) (*storedGroup, error) {
	return b.loadGroupWith(ctx, topic, name, b.streamInfo)
}

// loadGroupWith loads a group with streamInfo or streamSettings.
func (b *Broker) loadGroupWith(ctx context.Context, topic, name string, describe func(context.Context, string) (js.StreamInfo, error)) (*storedGroup, error) {
	if err := errors.Join(pubsub.CheckName("topic", topic), pubsub.CheckName("group", name)); err != nil {
		return nil, err
	}
	info, err := describe(ctx, b.groupStream(topic, name))
	if err != nil {
		return nil, err
	}
	return b.newGroup(topic, name, info)
}

// reload returns ErrNotFound if the group was deleted, even if a new one has its name.
func (g *storedGroup) reload(ctx context.Context) (*storedGroup, error) {
	info, err := g.broker.sameStreamInfo(ctx, g.stream, metaID, g.id)
	if err != nil {
		return nil, err
	}
	return g.broker.newGroup(g.topic, g.name, info)
}

// topicInfo returns ErrNotFound if the topic of the group was deleted.
func (g *storedGroup) topicInfo(ctx context.Context) (js.StreamInfo, error) {
	info, err := g.broker.sameStreamInfo(ctx, g.broker.topicStream(g.topic), metaTopicID, g.info.Config.Metadata[metaTopicID])
	if errors.Is(err, pubsub.ErrNotFound) {
		err = deletedTopicError(g.topic, g.name)
	}
	return info, err
}

func deletedTopicError(topic, group string) error {
	return fmt.Errorf("%w: group %q belongs to a deleted stream of topic %q: call DeleteGroup", pubsub.ErrNotFound, group, topic)
}

// openGroup creates a group and its topic unless they exist.
func (b *Broker) openGroup(ctx context.Context, topic string, group pubsub.Group) (*storedGroup, error) {
	topicInfo, err := b.openTopic(ctx, topic)
	if err != nil {
		return nil, err
	}
	if isLeaderless(topicInfo.Cluster) { // the start depends on the bounds
		return nil, fmt.Errorf("%w for topic %q", errNoLeader, topic)
	}
	start, err := b.resolveWithin(ctx, topicInfo, group.Start)
	if err != nil {
		return nil, err
	}
	g := &storedGroup{broker: b, id: rand.Text()[:12]}
	config := js.StreamConfig{
		Name: b.groupStream(topic, group.Name), Subjects: g.subjects(), AllowDirect: true,
		Replicas: topicInfo.Config.Replicas, Placement: topicInfo.Config.Placement, MaxBytes: b.config.GroupMaxBytes, Discard: js.DiscardNew,
		Metadata: map[string]string{
			metaFormat: groupFormat, metaPartitions: topicInfo.Config.Metadata[metaPartitions],
			metaTopicID: topicInfo.Config.Metadata[metaTopicID], metaID: g.id, metaStart: fmt.Sprint(start),
		},
	}
	info, err := b.openStream(ctx, config)
	if errors.Is(err, errMaxBytesRequired) {
		config.MaxBytes = min(max(topicInfo.Config.MaxBytes, minGroupBytes), maxGroupBytes)
		if info, err = b.openStream(ctx, config); errors.Is(err, pubsub.ErrFull) {
			err = fmt.Errorf("reserving %d bytes for the group, see Config.GroupMaxBytes: %w", config.MaxBytes, err)
		}
	}
	if err != nil {
		return nil, err
	}
	if info.Config.Metadata[metaTopicID] != topicInfo.Config.Metadata[metaTopicID] {
		return nil, deletedTopicError(topic, group.Name)
	}
	return b.newGroup(topic, group.Name, info)
}

// resolveWithin is like resolve, but an offset outside of the topic means its nearest end.
func (b *Broker) resolveWithin(ctx context.Context, topic js.StreamInfo, position pubsub.Position) (uint64, error) {
	offset, err := b.resolve(ctx, topic, position)
	return min(max(offset, topic.State.FirstSeq), topic.State.LastSeq+1), err
}

// update changes some settings of the stream. It keeps the others, also those that nats.go does not know.
func (g *storedGroup) update(ctx context.Context, changes fields) error {
	var info struct{ Config map[string]json.RawMessage }
	if err := g.broker.queryLeader(ctx, "STREAM.INFO."+g.stream, nil, &info); err != nil {
		return err
	}
	var metadata map[string]string
	if json.Unmarshal(info.Config["metadata"], &metadata) != nil || metadata[metaID] != g.id {
		return errConflict
	}
	for name, value := range info.Config {
		if _, changed := changes[name]; !changed {
			changes[name] = value
		}
	}
	return g.broker.call(ctx, "STREAM.UPDATE."+g.stream, changes, nil)
}

// purgeBefore deletes the records before a sequence whose subjects match. It is the only function
// that deletes messages. The filter has the id of the group, so a late request cannot harm a
// new group with the same name.
func (g *storedGroup) purgeBefore(ctx context.Context, filter string, sequence uint64) error {
	if sequence <= 1 || filter == "" { // to the server, these mean no limit
		return nil
	}
	return g.broker.call(ctx, "STREAM.PURGE."+g.stream, fields{"filter": filter, "seq": sequence}, nil)
}

// DeleteGroup deletes the progress and the dead letters of a group. After ErrUnavailable a
// part of the group may be left, so call DeleteGroup again.
//
// Stop its consumers first, because the data of a stream can come back as [Broker.DeleteTopic] describes.
// The next group ignores that data, but it counts against Config.GroupMaxBytes. So that group can report
// DeadLettersFull without a dead letter, until you delete it again.
func (b *Broker) DeleteGroup(ctx context.Context, topic, group string) (err error) {
	defer addCause(ctx, &err)
	g, err := b.loadGroupWith(ctx, topic, group, b.streamSettings)
	if err != nil {
		return err
	}
	return g.delete(ctx)
}

func (g *storedGroup) delete(ctx context.Context) error {
	if g.isPartitioned() || g.wasUpgraded() && g.info.State.Consumers > 0 {
		if err := g.deletePartitions(ctx); err != nil {
			return err
		}
	}
	defer func() { _ = g.broker.conn.Publish(g.wakeSubject(eventDeleted), nil) }() // the owner also polls
	return g.broker.call(ctx, "STREAM.DELETE."+g.stream, nil, nil)
}

// eventDeleted tells the owner of a group that the group was deleted.
const eventDeleted = "deleted"
