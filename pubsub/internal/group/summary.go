package group

import (
	"math"
	"time"
)

// A Summary has the fields of pubsub.Status, to which a broker converts it. Offset is pubsub.Offset,
// which this package cannot import.
type Summary[Offset ~uint64] struct {
	Waiting, Leased, Retrying, DeadLetters, Dropped, ExpiredDeadLetters int

	Oldest     Offset
	OldestTime time.Time

	Consumers, BlockedKeys      int
	WindowFull, DeadLettersFull bool
	LastError                   string

	Delayed       int
	HotKey        string
	HotKeyWaiting int

	HotTenant        string
	HotTenantWaiting int
}

// A Topic has what only the broker knows about the topic of a group.
type Topic struct {
	End       uint64 // the offset after the last message
	Window    int    // of the latest consumer, or 0 if none has named it yet
	HasRoom   bool   // the broker's answer to HasRoom
	WallClock int64

	// These functions read a message. The broker keeps their errors.
	Time   func(Message) time.Time
	Key    func(Message) string
	Tenant func(Message) string // only for a broker that calls Sort
}

// Summarize describes a group, together with the messages of its topic that it has not reached. It
// leaves ExpiredDeadLetters and DeadLettersFull to the broker.
func Summarize[Offset ~uint64](s *State, now int64, topic Topic) Summary[Offset] {
	status := s.Status(now)
	unreached := max(topic.End, s.next) - s.next
	waitsForRoom := unreached > 0 && !topic.HasRoom || s.dueWaitsForRoom(topic.WallClock, topic.Window) || s.lineWaitsForRoom(topic.Window)
	summary := Summary[Offset]{
		Waiting:       int(min(unreached+uint64(s.Len()), math.MaxInt)) - status.Leased - status.Retrying,
		Leased:        status.Leased,
		Retrying:      status.Retrying,
		DeadLetters:   len(s.letters),
		Dropped:       int(min(status.Dropped, math.MaxInt)),
		Consumers:     status.Consumers,
		BlockedKeys:   status.BlockedKeys,
		WindowFull:    topic.Window != 0 && waitsForRoom,
		LastError:     status.LastError,
		Delayed:       status.Delayed,
		HotKeyWaiting: status.HotWaiting,
	}
	oldest := status.Oldest
	if unreached > 0 && (oldest.Offset == 0 || s.next < oldest.Offset) {
		oldest = Message{Offset: s.next}
	}
	summary.Oldest = Offset(oldest.Offset)
	if oldest.Time != 0 {
		summary.OldestTime = time.Unix(0, oldest.Time).UTC()
	} else if oldest.Offset != 0 {
		summary.OldestTime = topic.Time(oldest).UTC()
	}
	if status.HotWaiting > 0 {
		summary.HotKey = topic.Key(status.Hot)
	}
	if status.HotTenantWaiting > 0 {
		summary.HotTenant, summary.HotTenantWaiting = topic.Tenant(status.HotTenant), status.HotTenantWaiting
	}
	return summary
}
