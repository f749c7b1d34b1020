package gossip

import (
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// A Member is what a node knows about a member of its cluster. It does not change:
// after an event there is a new one. Its JSON includes the values.
type Member struct {
	// Name is the name of the member's transport.
	Name string
	// Address is the Config.Address of the member.
	Address string
	// Started is when the member called Start, by its own clock. If it has changed,
	// the member was restarted.
	Started time.Time
	// Suspected is whether most of the member's observers cannot reach it. It can
	// still refute that.
	Suspected bool

	failed, left bool
	memberValues
}

// memberValues puts the values into the JSON of a Member. A method MarshalJSON would be promoted
// to a user's struct that embeds a Member, which would lose its other fields.
type memberValues struct {
	// SharedValues is only for encoders, and must not be changed.
	SharedValues map[string]string `json:"Values,omitempty"`
}

// Value returns a value that the member has set, or "".
func (m Member) Value(key string) string { return m.SharedValues[key] }

// Values returns all values of the member, in the order of their keys.
func (m Member) Values() iter.Seq2[string, string] {
	return func(yield func(key, value string) bool) {
		for _, key := range slices.Sorted(maps.Keys(m.SharedValues)) {
			if !yield(key, m.SharedValues[key]) {
				return
			}
		}
	}
}

// isMember reports whether m is a member now.
func (m *Member) isMember() bool { return !m.failed && !m.left }

// sameAs reports whether two members say the same about themselves.
func (m Member) sameAs(o Member) bool {
	return m.Name == o.Name && m.Started.Equal(o.Started) && m.Address == o.Address && maps.Equal(m.SharedValues, o.SharedValues)
}

// An Event is a change in the cluster.
type Event struct {
	// Kind is what has happened.
	Kind EventKind
	// Member is the member after the event.
	Member Member
}

// EventKind is what has happened to a member.
type EventKind uint8

// The kinds of events. The events of one member are Joined, any number of
// Suspected, Refuted and Updated, and then Failed or Left. After that it may join
// again.
const (
	Joined    EventKind = iota // it is a member now
	Suspected                  // most of its observers cannot reach it
	Refuted                    // it was suspected and has proved that it is alive
	Updated                    // it has other values, another address, or was restarted
	Failed                     // it was suspected and did not refute that in time
	Left                       // it called Leave
)

// String returns "joined", "suspected", "refuted", "updated", "failed" or "left".
func (k EventKind) String() string {
	if names := [...]string{"joined", "suspected", "refuted", "updated", "failed", "left"}; int(k) < len(names) {
		return names[k]
	}
	return "EventKind(" + strconv.Itoa(int(k)) + ")"
}

// MarshalText returns String, for JSON and the like.
func (k EventKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText reads what MarshalText has written, in any letter case. The error matches
// ErrInvalid.
func (k *EventKind) UnmarshalText(text []byte) error {
	for kind := Joined; kind <= Left; kind++ {
		if strings.EqualFold(strings.TrimSpace(string(text)), kind.String()) {
			*k = kind
			return nil
		}
	}
	return fmt.Errorf("%w: the kind of an event is %q: must be joined, suspected, refuted, updated, failed or left", ErrInvalid, text)
}

// changes returns the events that lead from one list of members to another. Both
// are sorted by name.
func changes(before, after []*Member) (events []Event) {
	for len(before) > 0 || len(after) > 0 {
		switch order := compareFirstNames(before, after); {
		case order < 0:
			if m := *before[0]; m.isMember() { // the node was isolated for so long that it has forgotten m
				m.Suspected, m.failed = false, true
				events = append(events, Event{Failed, m})
			}
			before = before[1:]
		case order > 0:
			events = appendEvents(events, &Member{left: true}, after[0])
			after = after[1:]
		default:
			if before[0] != after[0] {
				events = appendEvents(events, before[0], after[0])
			}
			before, after = before[1:], after[1:]
		}
	}
	return events
}

// compareFirstNames compares the first members of two lists by name. An empty list comes last.
func compareFirstNames(a, b []*Member) int {
	switch {
	case len(a) == 0:
		return 1
	case len(b) == 0:
		return -1
	}
	return strings.Compare(a[0].Name, b[0].Name)
}

// appendEvents appends the events that lead from one state of a member to another.
func appendEvents(events []Event, before, after *Member) []Event {
	add := func(kind EventKind) { events = append(events, Event{kind, *after}) }
	switch was, is := before.isMember(), after.isMember(); {
	case !was && !is:
		return events
	case !was:
		add(Joined)
		if after.Suspected {
			add(Suspected)
		}
		return events
	case after.failed:
		add(Failed)
		return events
	case after.left:
		add(Left)
		return events
	case !before.Suspected && after.Suspected:
		add(Suspected)
	case before.Suspected && !after.Suspected:
		add(Refuted)
	}
	if !before.sameAs(*after) {
		add(Updated)
	}
	return events
}
