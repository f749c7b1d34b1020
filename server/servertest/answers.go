package servertest

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/raft"
)

type proposeFunc = func(ctx context.Context, command []byte) (result []byte, err error)

// A fate is what happens to the command of a call of Server.Propose.
type fate int

const (
	answered fate = iota
	appliedAtOnce
	appliedLater
	neverApplied
)

// answers lets Server.Propose return raft.ErrUncertain. Other faults seldom do that for a command that
// is then applied. It is safe for concurrent use.
type answers struct {
	ctx context.Context // ends with the run

	mu    sync.Mutex
	rand  *rand.Rand
	until time.Time
	hosts []*host
	lost  map[string]bool // by command
}

// lose loses four answers in ten for some time.
func (a *answers) lose(r *rand.Rand, duration time.Duration, hosts []*host) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.rand, a.until, a.hosts, a.lost = r, time.Now().Add(duration), hosts, map[string]bool{}
}

func (a *answers) wasLost(command []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.lost[string(command)]
}

// A loss is the plan for one call of Server.Propose.
type loss struct {
	fate     fate
	delay    time.Duration // for appliedLater
	timesOut bool          // the call returns when its context ends, and not at once
}

func (a *answers) draw(ctx context.Context, command []byte) loss {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !time.Now().Before(a.until) || ctx.Err() != nil || a.rand.IntN(10) >= 4 {
		return loss{fate: answered}
	}
	a.lost[string(command)] = true
	deadline, limited := ctx.Deadline()
	return loss{
		fate:     oneOf(a.rand, appliedAtOnce, appliedLater, appliedLater, neverApplied),
		delay:    randomDuration(a.rand, 15*time.Second),
		timesOut: a.rand.IntN(2) == 0 && limited && deadline.Before(a.until),
	}
}

// propose takes the place of Server.Propose.
func (a *answers) propose(ctx context.Context, command []byte, propose proposeFunc) ([]byte, error) {
	loss := a.draw(ctx, command)
	switch loss.fate {
	case answered:
		return propose(ctx, command)
	case appliedAtOnce:
		if _, err := propose(ctx, command); err != nil {
			return nil, err
		}
	case appliedLater:
		go a.proposeLater(loss.delay, bytes.Clone(command))
	}
	if loss.timesOut {
		<-ctx.Done()
		return nil, fmt.Errorf("%w: servertest has lost the answer: %w", raft.ErrUncertain, ctx.Err())
	}
	return nil, fmt.Errorf("%w: servertest has lost the answer", raft.ErrUncertain)
}

// proposeLater uses any node, because a command can outlive the node that has proposed it.
func (a *answers) proposeLater(delay time.Duration, command []byte) {
	if !wait.Slept(a.ctx, delay) {
		return
	}
	a.mu.Lock()
	hosts := a.hosts
	a.mu.Unlock()
	if running := runningProcesses(hosts); len(running) > 0 {
		_ = running[0].call(requestTimeout, func(ctx context.Context, p *process) error { // after an error, it is never applied
			_, err := p.replica.propose(ctx, command)
			return err
		})
	}
}
