package servertest_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/server/servertest"
	"github.com/parley-go/parley/transport/sim"
)

const (
	fillerPrefix = "filler "
	burstSize    = 4 * raft.MaxOutstanding // so that two ids are in flight together, also if the second must open first
	burstEvery   = 20                      // writes
)

// A burstService sends a burst of fillers ahead of some writes, because the load of the test never fills a
// session. The fillers change no state. One burstService starts all nodes of a run.
type burstService struct {
	maxInFlight int
	writes      atomic.Int64

	mu      sync.Mutex
	applied map[string]time.Time // when the first node has applied each filler
	peaks   []int                // of each burst: how many of its commands were in flight together, at least
}

// A fillerFilter records the fillers, and gives the other commands to its keySet.
type fillerFilter struct {
	*keySet
	service *burstService
}

func (f fillerFilter) Apply(commands []raft.Command) error {
	var keys []raft.Command
	for _, c := range commands {
		if bytes.HasPrefix(c.Data, []byte(fillerPrefix)) {
			f.service.recordApplied(string(c.Data))
		} else {
			keys = append(keys, c)
		}
	}
	if len(keys) < len(commands) {
		time.Sleep(time.Microsecond) // otherwise a call on the leader returns at the instant of its Apply
	}
	return f.keySet.Apply(keys)
}

func (b *burstService) recordApplied(filler string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, found := b.applied[filler]; !found {
		b.applied[filler] = time.Now()
	}
}

func (b *burstService) start(config server.Config) (servertest.Node, error) {
	config.MaxInFlight = b.maxInFlight
	keys := newKeySet()
	node, err := startWith(config, fillerFilter{keys, b})
	node = withKeys(node, keys)
	write := node.Write
	node.Write = func(ctx context.Context, key string) error {
		if b.writes.Add(1)%burstEvery != 0 {
			return write(ctx, key)
		}
		var burst sync.WaitGroup
		defer burst.Wait()
		burst.Go(func() { b.sendBurst(ctx, node.Server, key) })
		time.Sleep(time.Microsecond) // so that the key finds the window full
		return write(ctx, key)
	}
	return node, err
}

// sendBurst proposes fillers, and records how many were in flight together. A command that succeeds is in
// flight at least from its first Apply until its call returns.
func (b *burstService) sendBurst(ctx context.Context, s *server.Server, key string) {
	filler := func(i int) string { return fmt.Sprint(fillerPrefix, key, " ", i) }
	var succeeded [burstSize]time.Time
	var calls sync.WaitGroup
	for i := range succeeded {
		calls.Go(func() {
			if _, err := s.Propose(ctx, []byte(filler(i))); err == nil {
				succeeded[i] = time.Now()
			}
		})
	}
	calls.Wait()

	b.mu.Lock()
	defer b.mu.Unlock()
	var applied [burstSize]time.Time
	for i := range applied {
		applied[i] = b.applied[filler(i)]
	}
	peak := 0
	for _, instant := range applied {
		inFlight := 0
		for i := range applied {
			if !applied[i].After(instant) && succeeded[i].After(instant) {
				inFlight++
			}
		}
		peak = max(peak, inFlight)
	}
	b.peaks = append(b.peaks, peak)
}

// runWithBursts returns how many bursts have had more commands in flight than one id allows.
func runWithBursts(t *testing.T, seed uint64, maxInFlight int) (wide int) {
	b := &burstService{maxInFlight: maxInFlight, applied: map[string]time.Time{}}
	servertest.Run(t, seed, b.start)
	require.NotEmpty(t, b.peaks)
	for _, peak := range b.peaks {
		if peak > raft.MaxOutstanding {
			wide++
		}
	}
	t.Logf("%d of %d bursts are known to have used several ids", wide, len(b.peaks))
	return wide
}

func TestServiceWithAWideWindowKeepsTheRules(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		wide := runWithBursts(t, seed, 0)
		if seed == 1 { // in a few other seeds, no burst is known to have used several ids
			require.Positive(t, wide)
		}
	})
}

func TestMaxInFlightKeepsAServiceAtOneID(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		require.Zero(t, runWithBursts(t, seed, raft.MaxOutstanding))
	})
}
