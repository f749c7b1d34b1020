package main

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/transport/sim"
)

// An event is a message between two nodes, or a note about one node.
type event struct {
	at       time.Duration // when a message arrived, or when a lost one was sent
	sentAt   time.Duration
	from, to string // the same in a note; empty in a note about the whole network
	body     []byte // of a message
	lost     bool
	text     string
	color    color
}

func (e event) isMessage() bool { return e.from != e.to }

// A recorder records the events of a run.
type recorder struct {
	world *sim.World

	mu     sync.Mutex
	began  time.Duration
	events []event
	nodes  []string
}

// join starts a node whose messages are recorded. Each pair of nodes gets its own delay of a little
// more than a millisecond, so that the answers of two nodes do not arrive at the same instant.
func (r *recorder) join(name string) recordedTransport {
	time.Sleep(137 * time.Millisecond) // the timers of the nodes do not coincide either
	t := r.world.Join(name)
	for i, other := range r.nodes {
		delay := time.Millisecond + time.Duration(31*len(r.nodes)+7*i)*time.Microsecond
		r.world.Link(name, other).Set(sim.Faults{Delay: sim.Constant(delay)})
		r.world.Link(other, name).Set(sim.Faults{Delay: sim.Constant(delay)})
	}
	r.nodes = append(r.nodes, name)
	return recordedTransport{t, r}
}

// begin forgets all events, and counts the time from now.
func (r *recorder) begin() {
	r.world.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.began = r.world.Elapsed()
	r.events = nil
}

func (r *recorder) add(e event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.sentAt = r.world.Elapsed() - r.began
	e.at += e.sentAt
	r.events = append(r.events, e)
}

// note records what happens on a node, or in the whole network if node is empty.
func (r *recorder) note(node string, c color, text string) {
	r.add(event{from: node, to: node, color: c, text: text})
}

// sent records a message as lost, until it arrives. It follows all notes of the same instant.
func (r *recorder) sent(from, to string, body []byte) {
	if from != to {
		r.add(event{at: time.Nanosecond, from: from, to: to, body: bytes.Clone(body), lost: true})
	}
}

func (r *recorder) arrived(from, to string, body []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, e := range slices.Backward(r.events) {
		if e.lost && e.from == from && e.to == to && bytes.Equal(e.body, body) {
			e.lost = false
			e.at = r.world.Elapsed() - r.began
			r.events = append(slices.Delete(r.events, i, i+1), e)
			return
		}
	}
}

// recorded returns the events in the order of their time. Events of one instant are in the order of
// their nodes, and those of one node in the order in which they happened.
func (r *recorder) recorded() []event {
	r.world.Wait()
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.SortedStableFunc(slices.Values(r.events), func(a, b event) int {
		return cmp.Or(cmp.Compare(a.at, b.at), cmp.Compare(a.to, b.to))
	})
}

// A recordedTransport reports its messages, requests and responses to a recorder.
type recordedTransport struct {
	*sim.Transport
	recorder *recorder
}

func (t recordedTransport) Send(to, service string, body []byte) error {
	t.recorder.sent(t.Local(), to, body)
	return t.Transport.Send(to, service, body)
}

func (t recordedTransport) Receive(service string, h func(from string, body []byte)) (stop func()) {
	return t.Transport.Receive(service, func(from string, body []byte) {
		t.recorder.arrived(from, t.Local(), body)
		h(from, body)
	})
}

func (t recordedTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	t.recorder.sent(t.Local(), to, request)
	response, err := t.Transport.Call(ctx, to, service, request)
	if err == nil {
		t.recorder.arrived(to, t.Local(), response)
	}
	return response, err
}

func (t recordedTransport) Serve(service string, h func(context.Context, string, []byte) ([]byte, error)) (stop func()) {
	return t.Transport.Serve(service, func(ctx context.Context, from string, request []byte) ([]byte, error) {
		t.recorder.arrived(from, t.Local(), request)
		response, err := h(ctx, from, request)
		if err == nil {
			t.recorder.sent(t.Local(), from, response)
		}
		return response, err
	})
}

// check ends the run if err is not nil.
func check(w *sim.World, err error) {
	w.T().Helper()
	if err != nil {
		w.T().Fatal(err)
	}
}

// closeAtEnd closes a node when the run ends.
func closeAtEnd(w *sim.World, closeNode func() error) {
	w.T().Cleanup(func() { check(w, closeNode()) })
}
