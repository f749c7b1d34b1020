package kv

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Tests of servers with -mode cp, which use package raft. All commands must be
// linearizable, and no acknowledged write may be lost, even if all servers are killed at
// the same time.

// waitLeader waits until a majority of the servers agrees on the leader.
func (c *cluster) waitLeader() *server {
	c.t.Helper()
	var leader *server
	require.Eventually(c.t, func() bool {
		votes := map[string]int{}
		for _, s := range c.servers {
			if info, err := s.do("INFO", "consensus"); err == nil {
				votes[infoField(info, "leader")]++
			}
		}
		for _, s := range c.servers {
			if votes[s.name] > len(c.servers)/2 {
				leader = s
				return true
			}
		}
		return false
	}, waitTimeout, 10*time.Millisecond, "no leader")
	return leader
}

// follower returns a server other than the leader.
func (c *cluster) follower(leader *server) *server {
	if c.servers[0] == leader {
		return c.servers[1]
	}
	return c.servers[0]
}

// restartAll kills all servers and starts them again.
func (c *cluster) restartAll() {
	for _, s := range c.servers {
		s.kill()
	}
	for _, s := range c.servers {
		s.start(c.t)
	}
}

// A clientGroup is clients that send random commands to all servers, and the history of
// these commands.
type clientGroup struct {
	workload
	history *history
	keys    *keySet
	ctx     context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
	replies atomic.Int64
}

const clientsPerGroup = 8

func startClients(t *testing.T, c *cluster, w workload) *clientGroup {
	g := &clientGroup{workload: w, history: newHistory(), keys: newKeySet(10)}
	g.ctx, g.cancel = context.WithCancel(context.Background())
	for id := range clientsPerGroup {
		g.running.Go(func() { g.runClient(c, id) })
	}
	t.Cleanup(g.stop)
	return g
}

func (g *clientGroup) stop() {
	g.cancel()
	g.running.Wait()
}

func (g *clientGroup) runClient(c *cluster, id int) {
	random, client := rand.New(rand.NewPCG(7, uint64(id))), newClient(c.servers...)
	defer client.close()
	for commands := newGenerator(g.workload, id, random, g.keys); g.ctx.Err() == nil; {
		if commands.doNext(func(key string, cmd command) string {
			return g.history.do(id, client, client.randomServer(random), key, cmd)
		}) {
			g.replies.Add(1)
		}
	}
}

// waitProgress waits until the clients have received n more replies. The timeout applies to each
// hundred of them, because their rate depends on the load of the machine.
func (g *clientGroup) waitProgress(t *testing.T, n int64) {
	t.Helper()
	goal := g.replies.Load() + n
	for g.replies.Load() < goal {
		next := min(g.replies.Load()+100, goal)
		require.Eventually(t, func() bool { return g.replies.Load() >= next }, waitTimeout, 5*time.Millisecond, "the clients receive too few replies")
	}
}

// stopAndCheck is stopAndCheckHistory, and requires that the servers have taken snapshots.
func (g *clientGroup) stopAndCheck(t *testing.T, c *cluster) {
	t.Helper()
	g.stopAndCheckHistory(t, c.servers)
	for _, s := range c.servers {
		first := s.infoNumber(t, "first")
		require.Greater(t, first, 1, "server %s has not removed log entries after a snapshot", s.name)
		t.Logf("server %s: log entries %d to %d, %d snapshots taken, %d fetched", s.name, first, s.infoNumber(t, "last"),
			s.infoNumber(t, "snapshots_taken"), s.infoNumber(t, "snapshots_fetched"))
	}
}

// stopAndCheckHistory stops the clients, reads every key once more from every server, and
// requires that the history is linearizable.
func (g *clientGroup) stopAndCheckHistory(t *testing.T, servers []*server) {
	t.Helper()
	g.stop()
	client := newClient()
	defer client.close()
	for _, s := range servers {
		for i := range g.keys.created {
			key := fmt.Sprint("key ", i)
			require.Eventually(t, func() bool {
				return g.history.do(clientsPerGroup, client, s, key, command{name: "GET"}) != ""
			}, waitTimeout, 10*time.Millisecond)
		}
	}
	for key, operations := range g.history.byKey {
		requireLinearizable(t, g.model(), key, operations)
	}
	total, unknown := g.history.count()
	t.Logf("%d commands on %d keys, %d with unknown outcome", total, g.keys.created, unknown)
}

func TestRaftIsLinearizableUnderFaults(t *testing.T) {
	for _, reads := range []string{"index", "lease"} {
		t.Run(reads, func(t *testing.T) {
			c := startRaftCluster(t, "-reads", reads)
			g := startClients(t, c, stringCommands)
			const replies = 700
			g.waitProgress(t, replies)
			for _, fault := range []func(leader, follower *server){
				func(leader, _ *server) {
					leader.kill()
					g.waitProgress(t, replies)
					leader.start(t)
					leader.waitReady(t)
				},
				func(leader, _ *server) { // after the pause it still acts as the leader
					leader.pause(t)
					g.waitProgress(t, replies)
					leader.resume(t)
				},
				func(leader, _ *server) {
					c.isolate(leader.name)
					g.waitProgress(t, replies)
					c.reconnect(leader.name)
				},
				func(leader, _ *server) { // the leader can send, but not receive
					for _, s := range c.servers {
						if s != leader {
							c.cut(s.name, leader.name)
						}
					}
					g.waitProgress(t, replies)
					c.reconnect(leader.name)
				},
				func(leader, follower *server) { // one follower receives nothing from the leader
					c.cut(leader.name, follower.name)
					g.waitProgress(t, replies)
					c.reconnect(follower.name)
				},
				func(_, follower *server) {
					follower.kill()
					g.waitProgress(t, replies)
					follower.start(t)
					follower.waitReady(t)
				},
				func(_, _ *server) {
					c.restartAll()
					for _, s := range c.servers {
						s.waitReady(t)
					}
				},
			} {
				leader := c.waitLeader()
				fault(leader, c.follower(leader))
				g.waitProgress(t, replies)
			}
			g.stopAndCheck(t, c)
		})
	}
}

// loseDisk kills a server and deletes its log.
func (s *server) loseDisk(t *testing.T) {
	t.Helper()
	s.kill()
	require.NoError(t, os.RemoveAll(s.dataDir()))
}

// Two servers of a new group acknowledge nothing until the third one starts. Then every
// server loses its disk, the leader first.
func TestRaftIsLinearizableWithALateStartAndLostDisks(t *testing.T) {
	c := startRaftCluster(t)
	for _, s := range c.servers { // to begin as a new group
		s.loseDisk(t)
	}
	c.server("a").start(t)
	c.server("b").start(t)
	g := startClients(t, c, stringCommands)
	require.Eventually(t, func() bool {
		_, err := c.server("a").do("SET", "k", "v")
		return err != nil && strings.Contains(err.Error(), "voters do not answer: c")
	}, waitTimeout, 10*time.Millisecond)
	require.Zero(t, g.replies.Load())
	c.server("c").start(t)
	for _, s := range c.servers {
		s.waitReady(t)
	}
	leader := slices.Index(c.servers, c.waitLeader())
	for i := range c.servers {
		s := c.servers[(leader+i)%len(c.servers)]
		g.waitProgress(t, 700)
		s.loseDisk(t)
		g.waitProgress(t, 700)
		s.start(t)
		s.waitReady(t)
	}
	g.waitProgress(t, 700)
	g.stopAndCheck(t, c)
}

func TestRaftLosesNoWriteWhenServersAreKilled(t *testing.T) {
	c := startRaftCluster(t)
	l := startLoad(t, c)
	l.waitProgress(300)
	for range 3 {
		leader := c.waitLeader()
		leader.kill()
		l.waitProgress(200)
		leader.start(t)
		leader.waitReady(t)
	}
	c.restartAll()
	l.waitProgress(300)
	l.stopAndCheck()
}

// An isolated leader acknowledges no write and returns no value, while the other servers
// elect a new leader. After it is connected again, it returns what they have written.
func TestRaftIsolatedLeaderReturnsErrors(t *testing.T) {
	for _, reads := range []string{"index", "lease"} {
		c := startRaftCluster(t, "-reads", reads)
		leader := c.waitLeader()
		leader.doUntilSuccess(t, "SET", "k", "before")
		c.isolate(leader.name)
		c.follower(leader).doUntilSuccess(t, "SET", "k", "during")
		var clients sync.WaitGroup
		for _, args := range [][]string{{"GET", "k"}, {"SET", "k", "lost"}, {"INCR", "n"}} {
			clients.Go(func() {
				if _, err := leader.do(args...); err == nil || !strings.HasPrefix(err.Error(), "NOQUORUM ") {
					t.Errorf("%q: %v", args, err)
				}
			})
		}
		clients.Wait()
		c.reconnect(leader.name)
		require.Equal(t, "during", leader.doUntilSuccess(t, "GET", "k"))
	}
}

// Of several concurrent SET NX on one key at most one succeeds, even if the leader is
// killed. If none succeeds, at least one client got an error.
func TestRaftOneSetNXSucceedsWhenLeadersAreKilled(t *testing.T) {
	c := startRaftCluster(t)
	for round := range 6 {
		key := fmt.Sprint("lock ", round)
		results := make(chan error, 12)
		for i := range cap(results) {
			go func() {
				_, err := c.servers[i%3].do("SET", key, fmt.Sprint(i), "NX")
				results <- err
			}()
		}
		var killed *server
		if round%2 == 1 {
			killed = c.waitLeader()
			killed.kill()
		}
		succeeded, failed := 0, 0
		for range cap(results) {
			switch err := <-results; {
			case err == nil:
				succeeded++
			case err != errNull:
				failed++
			}
		}
		require.LessOrEqual(t, succeeded, 1)
		require.True(t, succeeded == 1 || failed > 0)
		if killed != nil {
			killed.start(t)
			killed.waitReady(t)
		}
	}
}

// A value that has expired for one client has expired for all clients, on every server,
// even if the leader changes at that moment.
func TestRaftExpiryIsLinearizable(t *testing.T) { testRaftWorkload(t, expiringValues) }

// An INCR is never lost, and never executed twice.
func TestRaftCountersAreLinearizable(t *testing.T) { testRaftWorkload(t, counterCommands) }

// testRaftWorkload pauses one leader, kills another one, and then restarts all servers.
func testRaftWorkload(t *testing.T, w workload) {
	c := startRaftCluster(t)
	g := startClients(t, c, w)
	g.waitProgress(t, 2000)
	leader := c.waitLeader()
	leader.pause(t)
	g.waitProgress(t, 500)
	leader.resume(t)
	g.waitProgress(t, 500)
	leader = c.waitLeader()
	leader.kill()
	g.waitProgress(t, 500)
	leader.start(t)
	leader.waitReady(t)
	g.waitProgress(t, 500)
	c.restartAll()
	g.waitProgress(t, 1000)
	g.stopAndCheck(t, c)
}

func TestRaftServersStopOnSIGTERM(t *testing.T) {
	c := startRaftCluster(t)
	startClients(t, c, stringCommands).waitProgress(t, 300)
	c.requireStopOnSIGTERM()
}
