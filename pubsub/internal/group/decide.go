package group

// An Action is what a broker does next for a consumer that has a free handler.
type Action uint8

const (
	Stop        Action = iota // the consumer gets no further message for now
	Grant                     // read the message, and call State.Grant
	Extend                    // give the next message of the topic to the group, and decide again
	ExtendFirst               // like Extend; if that fails, the broker may treat the action as Grant
)

// Decide returns what a broker does next for a request, and the message that this concerns. canExtend
// reports whether the broker can give another message to the group. Decide calls it only if it needs one.
func (s *State) Decide(now int64, r *Request, canExtend func() bool) (Action, Message) {
	switch it, reserved := s.nextFor(now, r); {
	case it != nil && s.yields(it) && canExtend():
		return ExtendFirst, it.Message
	case it != nil:
		return Grant, it.Message
	case !reserved && canExtend():
		return Extend, Message{}
	}
	return Stop, Message{}
}

// Grant leases the message that Decide has returned, and returns the number of the delivery.
func (s *State) Grant(now int64, r *Request) int {
	it, _ := s.nextFor(now, r)
	it.Deliveries++
	it.lease = lease{consumer: r.Consumer, request: r.Number, lastDelivery: it.Deliveries >= r.MaxDeliveries, remote: r.Remote}
	it.lease.kind = s.takeTurn(it)
	it.due, it.duration = now+r.Lease, r.Lease
	s.move(it, leased)
	return it.Deliveries
}
