package main

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/sim"
)

// Clients set keys with a TTL and poll them, between idle periods and faults. Each key must live for
// its TTL, must be gone soon afterwards, and must not return.
func TestSimulatedKeysExpireOnTime(t *testing.T) {
	sim.Seeds(t, 4, func(t *testing.T, seed uint64) {
		simulateCluster(t, seed, func(t *testing.T, c *simulatedCluster) {
			s := &expirySimulation{simulatedCluster: c, random: c.Rand("script")}
			switch seed % 4 {
			case 0:
				s.maxDelay = 20 * time.Millisecond
				s.run(func() {})
			case 1, 2:
				s.maxDelay = 2 * time.Second // the margin, and the lag of a restarted node's estimate
				s.run(s.injectFault)
			case 3:
				c.setLinks(sim.Faults{Drop: 0.02, Delay: sim.LogNormal(20*time.Millisecond, 1)})
				s.maxDelay = time.Minute // the time of the log stops during each slow commit
				s.run(s.injectFault)
			}
			require.Positive(t, s.expired.Load())
		})
	})
}

type expirySimulation struct {
	*simulatedCluster
	random   *rand.Rand
	maxDelay time.Duration // of an expiry, apart from outages
	outages  outageClock
	clients  sync.WaitGroup
	expired  atomic.Int64
}

// An outageClock adds up the time in which the group may have had no leader.
type outageClock struct {
	mu    sync.Mutex
	sum   time.Duration
	began time.Time // zero between outages
}

func (o *outageClock) begin() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.began = time.Now()
	o.sum += 600 * time.Millisecond // a restart also loses the time since the last entry
}

func (o *outageClock) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sum += time.Since(o.began)
	o.began = time.Time{}
}

func (o *outageClock) total() time.Duration {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.began.IsZero() {
		return o.sum
	}
	return o.sum + time.Since(o.began)
}

func choose[T any](r *rand.Rand, options ...T) T { return options[r.IntN(len(options))] }

func (s *expirySimulation) run(injectFault func()) {
	for range 10 {
		if s.random.IntN(4) == 0 {
			s.clients.Wait() // so that no key has a TTL in the idle period
		}
		s.idle()
		injectFault()
		s.startClients()
	}
	s.clients.Wait()
}

func (s *expirySimulation) idle() {
	longest := choose(s.random, time.Second, 10*time.Second)
	time.Sleep(time.Duration(s.random.Int64N(int64(longest))))
}

func (s *expirySimulation) startClients() {
	for range s.random.IntN(6) {
		id := s.random.Uint64()
		s.clients.Go(func() { s.runClient(rand.New(rand.NewPCG(id, 0)), fmt.Sprint("key", id)) })
	}
}

// injectFault makes one to three nodes fail, and waits until all have recovered.
func (s *expirySimulation) injectFault() {
	nodes := s.random.Perm(3)[:choose(s.random, 1, 1, 1, 2, 3)]
	if leader, _ := s.roles(); len(nodes) > 1 || simulatedNodes[nodes[0]] == leader {
		s.outages.begin()
		defer s.outages.end()
	}
	var repairs []func()
	for _, i := range nodes {
		repairs = append(repairs, s.failNode(simulatedNodes[i], len(nodes) == 1))
	}
	for _, repair := range repairs {
		if s.random.IntN(3) > 0 {
			s.startClients()
			s.idle()
		}
		repair()
		s.startClients()
	}
	s.waitReady()
}

func (s *expirySimulation) failNode(name string, mayLoseDisk bool) (repair func()) {
	switch s.random.IntN(5) {
	case 0:
		s.Pause(name)
		return func() { s.Resume(name) }
	case 1:
		for _, peer := range simulatedNodes {
			if peer != name {
				s.Cut(name, peer)
				s.Cut(peer, name)
			}
		}
		return s.Heal
	}
	s.kill(name)
	if mayLoseDisk && s.random.IntN(3) == 0 {
		s.replaceDisk(name)
	}
	return func() { s.start(name) }
}

// runClient sets a key, may renew it just when it expires, and then polls it.
func (s *expirySimulation) runClient(r *rand.Rand, key string) {
	ttl := choose[time.Duration](r, 50, 300, 800, 800, 2500, 7000, 30000) * time.Millisecond
	earliest := time.Now().Add(ttl)
	option := choose(r, fmt.Sprint("PX ", ttl.Milliseconds()), fmt.Sprint("PXAT ", earliest.UnixMilli()+1))
	outages := s.outages.total()
	if s.send(choose(r, simulatedNodes...), "SET %s v NX %s", key, option) != "+OK" {
		return
	}
	if ttl < time.Second && r.IntN(3) == 0 {
		time.Sleep(ttl)
		reader := choose(r, simulatedNodes...)
		s.clients.Go(func() { // its deletion races with the renewal
			time.Sleep(time.Millisecond)
			s.send(reader, "GET %s", key)
		})
		earliest = time.Now().Add(ttl)
		renewal := choose(r, "SET %s v PX %d", "PEXPIRE %s %d", "PEXPIRE %s %d GT")
		if reply := s.send(choose(r, simulatedNodes...), renewal, key, ttl.Milliseconds()); reply != "+OK" && reply != ":1" {
			return
		}
	}
	latest := time.Now().Add(ttl + s.maxDelay)
	if err := s.poll(r, key, earliest, func() time.Time { return latest.Add(s.outages.total() - outages) }); err != nil {
		s.T().Errorf("at %v: %s with a TTL of %v %v", s.Elapsed(), key, ttl, err)
	}
	s.expired.Add(1)
}

// poll asks random nodes for a key until three replies have said that it is gone. It asks most often
// around the time of expiry.
func (s *expirySimulation) poll(r *rand.Rand, key string, earliest time.Time, latest func() time.Time) error {
	for gone := 0; gone < 3; {
		time.Sleep(time.Duration(r.Int64N(int64(time.Until(earliest).Abs() + 10*time.Millisecond))))
		asked := time.Now()
		command := choose(r, "GET %s", "KEYS %s", "SET %s v XX KEEPTTL", "MULTI; GET %s; EXEC")
		switch reply := s.send(choose(r, simulatedNodes...), command, key); {
		case strings.HasPrefix(reply, "-"):
			if asked.Sub(earliest) > time.Hour {
				return fmt.Errorf("stays unavailable: %s", reply)
			}
		case reply == "*0" || strings.HasSuffix(reply, "$-1"):
			if early := time.Until(earliest); early > 0 {
				return fmt.Errorf("has expired %v early", early)
			}
			gone++
		case gone > 0:
			return fmt.Errorf("has returned for %q", command)
		case asked.After(latest()):
			return fmt.Errorf("still exists for %q, %v after its latest time", command, asked.Sub(latest()))
		}
	}
	return nil
}
