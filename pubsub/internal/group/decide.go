package group

// An Action is what a broker does next for a consumer that has a free handler.
type Action uint8

const (
	Stop        Action = iota // the consumer gets no further message for now
	Grant                     // read the message, and call State.Grant
	Extend                    // give the next message of the topic to the group, and decide again
	ExtendFirst               // like Extend; if that fails, the broker may treat the action as Grant

	// These actions occur only in a group with tenants.
	Enter  // read the message, call State.Enter, and decide again
	Assign // read the message, call State.Assign, and decide again
)

// A choice is what a consumer gets next. It has an item, a line, or neither.
type choice struct {
	item *item
	line *tenant // its first message must enter the window
	turn kind
}

// Decide returns what a broker does next for a request, and the message that this concerns. canExtend
// reports whether the broker can give another message to the group. Decide calls it only if it needs one.
func (s *State) Decide(now int64, r *Request, canExtend func() bool) (Action, Message) {
	switch c, reserved := s.nextFor(now, r); {
	case c.line != nil:
		s.tenants.entering = c.line
		return Enter, Message{Offset: s.waiting.backlogs[lineKey(c.line.id)][0]}
	case c.item == nil:
		if !reserved && canExtend() {
			return Extend, Message{}
		}
		return Stop, Message{}
	case s.Sorts() && c.item.tenant == 0: // a redelivered dead letter, or one from before the separator
		return Assign, c.item.Message
	case s.yields(c) && canExtend():
		return ExtendFirst, c.item.Message
	default:
		return Grant, c.item.Message
	}
}

// Grant leases the message that Decide has returned, and returns the number of the delivery.
func (s *State) Grant(now int64, r *Request) int {
	c, _ := s.nextFor(now, r)
	it := c.item
	it.Deliveries++
	it.lease = lease{consumer: r.Consumer, request: r.Number, lastDelivery: it.Deliveries >= r.MaxDeliveries, remote: r.Remote}
	s.takeTurn(c)
	it.due, it.duration = now+r.Lease, r.Lease
	s.move(it, leased)
	return it.Deliveries
}
