//go:build !race

package metrics_test

import (
	"slices"
	"testing"
)

// The stories simulate many hours, which is too slow with the race detector. CI runs them without it.
func TestStories(t *testing.T) {
	for _, s := range slices.Concat(shopStories, leaseStories, quorumStories, queueStories, callStories) {
		t.Run(s.name, func(t *testing.T) {
			t.Parallel()
			record(t, s.run).verify(t, s.check())
		})
	}
}
