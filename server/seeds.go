package server

import (
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/transport/tcp"
)

// A seedFinder finds the nodes behind Config.Seeds, for gossip and for the guards.
//
// A round of discovery tries only a few random addresses. If most seeds are down, it can miss a node with
// data for longer than a guard waits. So while a guard is overdue, discovery gets only seeds that answer.
type seedFinder struct {
	seeds     []string
	transport *tcp.Transport
	overdue   atomic.Int32 // the number of such guards
}

// discover is gossip.Config.Discover.
func (f *seedFinder) discover(ctx context.Context) ([]string, error) {
	addresses, err := gossip.DNS(f.seeds...)(ctx)
	if err != nil || f.overdue.Load() == 0 {
		return addresses, err
	}
	running := f.identify(ctx, addresses)
	if len(running) == 0 {
		return addresses, nil // gossip reports why they do not answer
	}
	return slices.Sorted(maps.Keys(running)), nil
}

// skipDownSeeds makes discover leave out the seeds that do not answer, until stop is called.
func (f *seedFinder) skipDownSeeds() (stop func()) {
	f.overdue.Add(1)
	return func() { f.overdue.Add(-1) }
}

// askAll returns the names of the other nodes that answer.
func (f *seedFinder) askAll(ctx context.Context) []string {
	addresses, _ := gossip.DNS(f.seeds...)(ctx) // gossip reports a failed lookup
	return slices.Sorted(maps.Values(f.identify(ctx, addresses)))
}

// identify returns the names of the other nodes that answer, by their addresses.
func (f *seedFinder) identify(ctx context.Context, addresses []string) map[string]string {
	names := make([]string, len(addresses))
	var calls sync.WaitGroup
	for i, address := range addresses {
		calls.Go(func() {
			name, err := f.transport.Identify(ctx, address)
			if err == nil {
				names[i] = name
			}
		})
	}
	calls.Wait()
	running := map[string]string{}
	for i, name := range names {
		if name != "" && name != f.transport.Local() {
			running[addresses[i]] = name
		}
	}
	return running
}
