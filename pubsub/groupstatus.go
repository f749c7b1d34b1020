package pubsub

import (
	"fmt"
	"strings"
	"time"

	"github.com/parley-go/parley/pubsub/internal/group"
)

// status describes the group. The caller holds g.mu.
func (g *storedGroup) status(now int64, r *response) error {
	_ = g.storeDeadLetters() // Consume returns this error; here the messages count as waiting
	_, end := g.topic.messages.Bounds()
	var readErr error
	keyOf := func(m group.Message) string {
		_, b, _ := g.readBody(m) // if retention has dropped the message, its key stays unknown
		return b.key
	}
	s := Status(group.Summarize[Offset](g.state, now, group.Topic{
		End:       end,
		Window:    g.window,
		HasRoom:   g.state.HasRoom(g.window),
		WallClock: g.topic.log.wallClock().UnixNano(),
		Time: func(m group.Message) time.Time {
			entry, err := g.readMessage(m)
			readErr = err
			return time.Unix(0, entry.Time)
		},
		Key:    keyOf,
		Tenant: func(m group.Message) string { return tenantOf(keyOf(m), g.state.Separator()) },
	}))
	s.DeadLettersFull = s.Waiting > s.Delayed && g.deadLettersFull() || g.letterErr != nil
	if g.shortage.isCurrent(now) {
		s.LastError = g.shortage.err.Error()
	}
	switch {
	case readErr != nil: // this is why the group makes no progress
		s.LastError = readErr.Error()
	case g.letterErr != nil:
		s.LastError = strings.TrimSpace(fmt.Sprintf("%s (no room for a dead letter: %v)", s.LastError, g.letterErr))
	case g.claimErr != nil && (g.state.Next() < end || g.state.AnyLine()):
		s.LastError = strings.TrimSpace(fmt.Sprintf("%s (no room to take more messages: %v)", s.LastError, g.claimErr))
	}
	r.status, r.count = &s, g.ages.expired
	return nil
}
