package main

import (
	"context"
	"fmt"
	"sync"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft/lease"
)

// A store keeps the checkpoints in a topic of the durable log.
type store struct {
	log  *pubsub.Log
	mu   sync.Mutex
	last checkpoint
}

func newStore(ctx context.Context, log *pubsub.Log) (*store, error) {
	s := &store{log: log, last: firstCheckpoint()}
	return s, forEach(log.Read(ctx, "checkpoints", pubsub.Oldest), func(c checkpoint) { s.last = c })
}

// runStore serves the checkpoints, and the topics "jobs" and "versions".
func runStore(ctx context.Context, n *node) error {
	log, err := pubsub.OpenLog(n.path("log"), pubsub.LogConfig{})
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	s, err := newStore(ctx, log)
	if err != nil {
		return err
	}
	serve(n, "load", s.load)
	serve(n, "save", s.save)
	stop, err := pubsub.Serve(n.Transport, log)
	if err != nil {
		return err
	}
	defer stop()
	<-ctx.Done()
	return nil
}

func (s *store) load(context.Context, none) (checkpoint, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last, nil
}

// save refuses a coordinator that was paused and does not know of its successor. The token is part
// of the checkpoint, so this also works after a restart of the store.
func (s *store) save(ctx context.Context, c checkpoint) (none, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.Leader.Token < s.last.Leader.Token {
		return none{}, lease.ErrFenced
	}
	if len(c.Steps) <= len(s.last.Steps) {
		return none{}, fmt.Errorf("step %d is saved already", len(c.Steps))
	}
	// A cancelled Append might still reach the disk, which would then differ from s.last.
	_, err := s.log.Append(context.WithoutCancel(ctx), "checkpoints", "", encode(c))
	if err == nil {
		s.last = c
	}
	return none{}, err
}
