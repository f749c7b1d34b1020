package replicate

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// handoverTime is how long Close waits for a peer. It allows for a dial and a repair over a long link.
const handoverTime = 2 * time.Second

// Close stops the Store. With a Storage, it returns the error of the Storage if that has failed, and does
// not wait for peers. So call Wait first if the node will not return.
//
// Without a Storage, Close waits up to 2 s until one peer has the updates and deletions of this node. It
// returns an error if no peer is known to have received them, also if the node has no peers. To wait
// longer, or for more peers, call Wait first. Close does not check that this peer still runs, or that
// a peer has the updates of other nodes. So stop a node only while another one is ready.
func (s *Store[S]) Close() error {
	s.mu.Lock()
	s.isClosing = true
	s.mu.Unlock()
	reason := s.handOver()
	s.mu.Lock()
	s.stop(ErrClosed)
	s.mu.Unlock()
	s.goroutines.Wait() // a new Store of this name must not find the Storage in use
	if s.disk != nil {
		s.disk.probe.Close()
	}
	for _, unregister := range s.unregister {
		unregister()
	}
	s.log.Wait()
	if n := s.countUnshared(); n > 0 {
		return fmt.Errorf("replicate: %q has no Storage, and no peer has confirmed the last %d of its updates, so they may be lost: %w", s.config.Service, n, reason)
	}
	return s.outbox.failure
}

// handOver waits briefly for one peer if this node has the only copy of an update.
func (s *Store[S]) handOver() error {
	if s.countUnshared() == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), handoverTime)
	defer cancel()
	err := s.Wait(ctx, 1)
	if errors.Is(err, ErrInvalid) {
		return errors.New("the node has no peers")
	}
	return err
}

// countUnshared returns the number of updates of this node that are neither saved nor known to be on a peer.
func (s *Store[S]) countUnshared() uint64 {
	if s.disk != nil {
		return 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.history.cursor(s.writer).number - s.handedOver
}

// noteHandover notes that a peer has reached a cursor. Only a node without a Storage uses that, and such
// a node never changes its writer. The caller holds mu.
func (s *Store[S]) noteHandover(reached position) {
	if reached.writer == s.writer && s.history.hasReached(reached) {
		s.handedOver = max(s.handedOver, reached.number)
	}
}
