package kafka

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/parley-go/parley/pubsub"
)

const (
	slowCommit  = 50 * time.Millisecond
	sharePeriod = 200 * slowCommit // of one measurement
)

// A shareLoad is the work of a fair consumer. It has enough repeats to occupy all handlers, and
// healthy keys with a backlog.
type shareLoad struct {
	Handlers, Keys int
	Work           time.Duration // of a healthy record
	Timeout        time.Duration // of a repeat
}

// capacity returns how many healthy records could be settled in a period without any repeats.
func (l shareLoad) capacity() int {
	return min(l.Handlers*int(sharePeriod/l.Work), l.Keys*int(sharePeriod/(l.Work+slowCommit)))
}

// A shareMeter counts the deliveries of both kinds.
type shareMeter struct {
	shareLoad
	repeats, settled atomic.Int64
}

// startLoad returns when both kinds compete for the handlers. The backlog lasts for a period.
func (c *cluster) startLoad(load shareLoad) *shareMeter {
	c.commitTime.Store(int64(slowCommit))
	down := numbered(0, 4*load.Handlers, 1)
	for _, r := range down {
		r.Key = nil
	}
	c.produce(down...)
	meter := &shareMeter{shareLoad: load}
	c.start(pubsub.Group{Concurrent: load.Handlers, Fair: true, Lease: time.Minute}, meter.handle)
	allHaveFailed := func() bool { return meter.repeats.Load() >= int64(len(down)) }
	require.Eventually(c.t, allHaveFailed, time.Minute, load.Timeout)
	c.produce(numbered(0, load.capacity()*3/2, load.Keys)...)
	time.Sleep(sharePeriod / 5)
	return meter
}

func (s *shareMeter) handle(_ context.Context, m pubsub.Message) error {
	if strings.HasPrefix(m.Key, "long") {
		time.Sleep(sharePeriod)
		return nil
	}
	if m.Key == "" {
		time.Sleep(s.Timeout)
		s.repeats.Add(1)
		return pubsub.Postpone(nil, 0)
	}
	time.Sleep(s.Work)
	s.settled.Add(1)
	return nil
}

// measure waits for a period. For each kind, it returns its deliveries as a fraction of those
// that it could have had alone.
func (s *shareMeter) measure(t *testing.T) (repeats, healthy float64) {
	s.repeats.Store(0)
	s.settled.Store(0)
	time.Sleep(sharePeriod)
	repeats = float64(s.repeats.Load()) / float64(s.Handlers*int(sharePeriod/s.Timeout))
	healthy = float64(s.settled.Load()) / float64(s.capacity())
	t.Logf("repeats %.2f, healthy records %.2f", repeats, healthy)
	return repeats, healthy
}

// shareLoads has deliveries of each kind that are shorter than a commit, and longer ones.
func shareLoads() (loads []shareLoad) {
	for _, handlers := range []int{1, 3, 8} {
		for _, keys := range []int{handlers, 3 * handlers} {
			for _, work := range []time.Duration{slowCommit / 50, 2 * slowCommit} {
				for _, timeout := range []time.Duration{slowCommit / 5, 10 * slowCommit} {
					loads = append(loads, shareLoad{Handlers: handlers, Keys: keys, Work: work, Timeout: timeout})
				}
			}
		}
	}
	return loads
}

func TestFairStarvesNeitherKindWhileKeysWaitForCommits(t *testing.T) {
	for _, load := range shareLoads() {
		t.Run(fmt.Sprintf("%+v", load), func(t *testing.T) {
			inCluster(t, 2, func(t *testing.T, c *cluster) {
				repeats, healthy := c.startLoad(load).measure(t)
				assert.Greater(t, repeats, 0.4, "repeats")
				assert.Greater(t, healthy, 0.4, "healthy records")
			})
		})
	}
}

func TestFairKeepsOnlyOneHandlerFreeForOneKey(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		repeats, healthy := c.startLoad(shareLoad{Handlers: 8, Keys: 1, Work: time.Millisecond, Timeout: 10 * slowCommit}).measure(t)
		assert.InDelta(t, 7.0/8, repeats, 0.05, "repeats")
		assert.Greater(t, healthy, 0.9, "healthy records")
	})
}

// If a handler stayed free beyond the turn of first deliveries, the repeats would make up for that
// while the key is ready.
func TestFairRunsShortRepeatsDuringCommits(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		repeats, healthy := c.startLoad(shareLoad{Handlers: 1, Keys: 1, Work: time.Millisecond, Timeout: slowCommit / 10}).measure(t)
		assert.Greater(t, repeats, 0.4, "repeats")
		assert.Greater(t, healthy, 0.85, "healthy records")
	})
}

func TestFairKeepsKeysInOneCommitBesideShortRepeats(t *testing.T) {
	for _, load := range []shareLoad{
		{Handlers: 3, Keys: 3, Work: time.Millisecond, Timeout: slowCommit / 2},
		{Handlers: 8, Keys: 3, Work: time.Millisecond, Timeout: slowCommit / 2},
	} {
		t.Run(fmt.Sprintf("%+v", load), func(t *testing.T) {
			inCluster(t, 2, func(t *testing.T, c *cluster) {
				repeats, healthy := c.startLoad(load).measure(t)
				assert.Greater(t, repeats, 0.4, "repeats")
				assert.Greater(t, healthy, 0.7, "healthy records")
			})
		})
	}
}

// With only the commits of commitInterval, the key would get a third of its capacity.
func TestFairCommitsForAKeyBesideLongFirstDeliveries(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		meter := c.startLoad(shareLoad{Handlers: 8, Keys: 1, Work: time.Millisecond, Timeout: 10 * slowCommit})
		long := numbered(0, 2, 2)
		for i, r := range long {
			r.Key = fmt.Append(nil, "long", i)
		}
		c.produce(long...)
		_, healthy := meter.measure(t)
		assert.Greater(t, healthy, 0.5, "healthy records")
	})
}

// A repeat needs no commit. The healthy keys save up no time meanwhile.
func TestFairRunsRepeatsWhileCommitsFail(t *testing.T) {
	inCluster(t, 2, func(t *testing.T, c *cluster) {
		meter := c.startLoad(shareLoad{Handlers: 1, Keys: 3, Work: time.Millisecond, Timeout: 10 * slowCommit})
		fault := c.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.OffsetCommit}, Err: kerr.UnknownServerError, Count: -1})
		repeats, healthy := meter.measure(t)
		assert.Greater(t, repeats, 0.4, "repeats without commits")
		assert.Less(t, healthy, 0.02, "healthy records without commits")
		fault.Remove()
		repeats, healthy = meter.measure(t)
		assert.Greater(t, repeats, 0.4, "repeats")
		assert.Greater(t, healthy, 0.4, "healthy records")
	})
}
