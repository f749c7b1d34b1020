// Package event simulates a network in virtual time, without goroutines. Tests of protocol
// cores use it directly, and package transport/sim is built on it.
//
// A [Loop] has the messages and timers of all nodes. The test takes the next event, gives
// it to the core of its node, and sends what the core returns:
//
//	for e, ok := loop.Next(limit); ok; e, ok = loop.Next(limit) {
//		switch e.Kind {
//		case event.Message:
//			cores[e.To].Step(e.At, e.From, e.Body)
//		case event.Wake:
//			cores[e.To].Tick(e.At)
//		}
//		for _, m := range cores[e.To].Output() {
//			loop.Send(e.To, m.To, m.Size, m)
//		}
//	}
//
// # The same calls give the same events
//
// This is true on every machine. Every random number is a hash of the seed, the link and
// the number of the message. So a test can remove one fault, or the messages of one link,
// and all other messages still arrive or get lost as before. Events that are due at the
// same time come in an order that depends on the seed, not on the order of the calls.
//
// # What happens to a message
//
// A message waits until the bandwidth allows it to leave, takes a random delay, and
// arrives after the messages before it. It may be lost, duplicated or reordered. If its
// link is cut while it is on its way, it is lost. If its link is held, it waits until
// Release. A node that is down refuses it, and a paused node gets it after Resume. Next
// returns every message once, whether it arrived or not, and a duplicated one twice.
package event
