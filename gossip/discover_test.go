package gossip_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/gossip"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/transport/sim"
)

// retire stops a pod after Leave.
func (d *deployment) retire(name string) {
	require.NoError(d.T(), d.pods[name].Leave(d.T().Context()))
	d.kill(name)
}

func TestPodsThatLeftInARolloutGetNoMessages(t *testing.T) {
	deploy(t, sim.Config{Seed: 1}, func(t *testing.T, d *deployment) {
		d.discover()
		d.start("a", "b", "c")
		for _, old := range d.running() {
			d.startNew()
			d.await(time.Minute, "a start", d.running(), true)
			d.retire(old)
		}
		time.Sleep(2 * time.Minute)
		d.undelivered.Store(0)
		time.Sleep(5 * time.Minute)
		require.Zero(t, d.undelivered.Load())
	})
}

// The only listed node knows no other after its restart, so the others must keep calling it.
func TestListedSeedIsStillCalledAfterItHasLeft(t *testing.T) {
	deploy(t, sim.Config{Seed: 1}, func(t *testing.T, d *deployment) {
		d.discover()
		d.config.Discover = func(context.Context) ([]string, error) { return []string{"ip1.test:1"}, nil }
		d.config.ForgetAfter = 2 * time.Minute
		d.start("seed", "b", "c")
		time.Sleep(2 * time.Minute)
		d.retire("seed")
		time.Sleep(400 * time.Second)
		d.starts = 0 // so that it gets its old address
		d.start("seed")
		d.await(10*time.Second, "the restart", d.running(), true)
	})
}

func TestFailedLookupDropsNoSeed(t *testing.T) {
	for name, lookupErr := range map[string]error{"empty list": nil, "error": errors.New("no such host")} {
		t.Run(name, func(t *testing.T) {
			deploy(t, sim.Config{Seed: 1}, func(_ *testing.T, d *deployment) {
				d.discover()
				var fails atomic.Bool
				lookUp := d.config.Discover
				d.config.Discover = func(ctx context.Context) ([]string, error) {
					if fails.Load() {
						return nil, lookupErr
					}
					return lookUp(ctx)
				}
				d.config.ForgetAfter = 2 * time.Minute
				d.start("a", "b")
				d.await(time.Minute, "the start", d.running(), true)
				fails.Store(true)
				d.Partition([]string{"a"}, []string{"b"})
				time.Sleep(2 * d.config.ForgetAfter)
				d.Heal()
				d.await(10*time.Second, "the partition", d.running(), true)
			})
		})
	}
}

func TestDroppedSeedWithoutLookupsIsFoundInTheNextRound(t *testing.T) {
	deploy(t, sim.Config{Seed: 1}, func(_ *testing.T, d *deployment) {
		d.discover()
		d.start("a", "b", "c")
		d.await(time.Minute, "the start", d.running(), true)
		d.retire("a")
		time.Sleep(3 * time.Minute)
		d.config.Discover = func(context.Context) ([]string, error) { return nil, errors.New("no such host") }
		d.start("a")
		d.await(65*time.Second, "the restart", d.running(), true)
	})
}

// A resolver waits 5 s for each silent name server, and does so for each name of its search list.
func TestSlowLookupFindsTheCluster(t *testing.T) {
	for name, c := range map[string]struct{ interval, lookup time.Duration }{
		"one silent query, with a short Interval": {200 * time.Millisecond, 5100 * time.Millisecond},
		"four silent queries":                     {gossip.DefaultInterval, 20100 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			deploy(t, sim.Config{Seed: 1}, func(_ *testing.T, d *deployment) {
				d.discover()
				d.config.Interval = c.interval
				lookUp := d.config.Discover
				d.config.Discover = func(ctx context.Context) ([]string, error) {
					if err := wait.Sleep(ctx, c.lookup); err != nil {
						return nil, err
					}
					return lookUp(ctx)
				}
				d.start("a", "b")
				d.await(c.lookup+5*time.Second, "the start", d.running(), true)
			})
		})
	}
}

func TestLookupThatHangsIsRepeated(t *testing.T) {
	deploy(t, sim.Config{Seed: 1}, func(_ *testing.T, d *deployment) {
		d.discover()
		began := time.Now()
		lookUp := d.config.Discover
		d.config.Discover = func(ctx context.Context) ([]string, error) {
			if time.Since(began) < time.Second {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return lookUp(ctx)
		}
		d.start("a", "b")
		d.await(40*time.Second, "the start", d.running(), true)
	})
}
