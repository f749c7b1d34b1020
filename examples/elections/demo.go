package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

const introduction = `Three nodes choose a leader, which writes to a store. They do so in three ways:
  bully  A node asks all nodes with higher names, and wins if none of them answers.
  ring   The nodes pass the highest name around in a circle. This is not Parley's package ring.
  lease  A majority grants one node the lead for a limited time, with package raft/lease.`

const explanation = `
A late write is one that c makes after the new leader has begun. With bully and ring, c does not learn
that it was replaced, so both sides have a leader (split brain). Without a majority, c cannot renew
its lease, so it stops before the next lease begins.`

func run(out io.Writer) error {
	fmt.Fprint(out, introduction, "\n\n")
	fmt.Fprintln(out, "Node c leads. Then it is disconnected from a and b. In the first second of the new leader:")
	if _, err := measure(out, "bully", algorithm(bully).run); err != nil {
		return err
	}
	if _, err := measure(out, "ring", algorithm(ring).run); err != nil {
		return err
	}
	s, err := measure(out, "lease", runLease)
	if err != nil {
		return err
	}
	if s.lateWrites > 0 {
		return errors.New("the lease has not prevented late writes")
	}
	fmt.Fprintln(out, explanation)
	fmt.Fprintln(out, "OK: with a lease, the store accepted no write of the old leader after one of the new leader.")
	return nil
}

// measure runs three nodes until the successor of c has led for a second, and prints the result.
func measure(out io.Writer, title string, runNode func(context.Context, transport.Transport, *store) error) (*store, error) {
	experiment, finish := context.WithTimeout(context.Background(), 2*time.Minute)
	defer finish()
	network, s := mem.NewNetwork(), &store{finish: finish}
	var links []link
	for _, node := range slices.Backward(nodes) { // c first, so that the others find their leader
		t, err := network.Join(node)
		if err != nil {
			return nil, err
		}
		defer func() { _ = t.Close() }()
		links = append(links, link{t, &s.split})
	}
	running, ctx := errgroup.WithContext(experiment)
	for _, l := range links {
		running.Go(func() error { return runNode(ctx, l, s) })
	}
	if err := running.Wait(); experiment.Err() == nil {
		return nil, fmt.Errorf("%s: %w", title, err)
	}
	if s.replacedAt.IsZero() {
		return nil, fmt.Errorf("%s: no node has replaced c", title)
	}
	fmt.Fprintf(out, "  %-5s  two leaders for %.1f s, %3d late writes accepted\n", title, s.overlap.Seconds(), s.lateWrites)
	return s, nil
}

// A store takes the writes of the leaders, and measures what goes wrong.
type store struct {
	split      atomic.Bool // whether the network is split, which happens at the first write
	finish     func()      // ends the experiment
	mu         sync.Mutex
	guard      lease.Guard
	replacedAt time.Time     // when the successor of c began to write
	overlap    time.Duration // how long c continued after that
	lateWrites int           // how many writes of c were accepted after that
}

// write takes one write. Without a lease all tokens are 0, so the store cannot refuse any.
func (s *store) write(node string, token lease.Token) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.split.Store(true)
	accepted := token == 0 || s.guard.Check(token) == nil
	if node != "c" && s.replacedAt.IsZero() {
		s.replacedAt = time.Now()
		time.AfterFunc(time.Second, s.finish)
	} else if node == "c" && !s.replacedAt.IsZero() {
		s.overlap = time.Since(s.replacedAt)
		if accepted {
			s.lateWrites++
		}
	}
}

// A link is a transport that does not reach the other side of a split network.
type link struct {
	transport.Transport
	split *atomic.Bool
}

func (l link) targetOrNowhere(to string) string {
	if l.split.Load() && (l.Local() == "c") != (to == "c") {
		return "nowhere"
	}
	return to
}

func (l link) Send(to, service string, body []byte) error {
	return l.Transport.Send(l.targetOrNowhere(to), service, body)
}

func (l link) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	return l.Transport.Call(ctx, l.targetOrNowhere(to), service, request)
}
