package table_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/sim"
)

func TestWatchResumesOrStartsOver(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		t := c.t
		c.put("a", "k1", 1)
		var backup bytes.Buffer
		require.NoError(t, c.nodes["a"].Backup(c.ctx, &backup))
		start := c.first("a", "k", "")
		require.Equal(t, map[string]int{"k1": 1}, start.State)
		c.put("b", "k2", 2)
		c.put("b", "other", 2)
		require.NoError(t, c.ints("c").Delete(c.ctx, "k1"))
		lost := c.first("c", "k", start.Cursor)
		require.Nil(t, lost.State)
		require.Equal(t, "k2=2 -k1", describe(lost.Changes))
		require.NotNil(t, c.first("c", "", start.Cursor).State, "another prefix")
		require.NotNil(t, c.first("c", "k", "12"+start.Cursor).State, "no cursor")
		require.NotNil(t, c.first("c", "none", "").State, "no rows")

		c.restartAll(nil)
		require.Equal(t, table.Event[int]{Cursor: lost.Cursor}, c.first("b", "k", lost.Cursor))

		c.restartAll(backup.Bytes())
		require.Equal(t, map[string]int{"k1": 1}, c.first("b", "k", lost.Cursor).State)
		c.put("a", "k3", 3)
		once := c.first("b", "k", start.Cursor)
		require.Equal(t, "k3=3", describe(once.Changes), "the backup has all that this cursor has seen")

		c.restartAll(backup.Bytes())
		c.put("a", "k4", 4)
		twice := c.first("b", "k", once.Cursor)
		require.Equal(t, once.Cursor[:16], twice.Cursor[:16], "a second restore repeats the indexes")
		require.Equal(t, map[string]int{"k1": 1, "k4": 4}, twice.State)
	})
}

// A session repeats its command with the next leader, so both histories have it, at the same index.
func TestWatchStartsOverAfterARecoveryFromAnotherHistory(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		t := c.t
		leader, follower, other := c.roles()
		c.put(leader, "old", 0) // opens the sessions
		c.put(follower, "old", 0)
		time.Sleep(time.Second)
		c.Cut(leader, follower) // the leader still hears the others
		c.Cut(leader, other)
		short, cancel := context.WithTimeout(c.ctx, 20*time.Millisecond)
		defer cancel()
		require.ErrorIs(t, c.ints(leader).Put(short, "only on the leader", 1), raft.ErrUncertain)
		done := make(chan error)
		go func() { done <- c.ints(follower).Put(c.ctx, "in both", 1) }()
		time.Sleep(20 * time.Millisecond)
		c.Crash(leader)
		_ = c.nodes[leader].Close()
		require.NoError(t, <-done)
		known := c.first(follower, "", "")
		require.Equal(t, map[string]int{"old": 0, "in both": 1}, known.State)

		for _, name := range []string{follower, other} {
			c.Crash(name)
			_ = c.nodes[name].Close()
		}
		_, err := raft.Recover(c.storages[leader], raft.Membership{Voters: []string{leader}})
		require.NoError(t, err)
		c.names = nil
		c.start(c.Restart(leader, nil), nil)
		resumed := c.first(leader, "", known.Cursor)
		require.Equal(t, known.Cursor[:16], resumed.Cursor[:16], "the indexes")
		require.Equal(t, map[string]int{"old": 0, "only on the leader": 1, "in both": 1}, resumed.State)
	})
}

func TestWatchOnANodeThatIsCutOff(t *testing.T) {
	for _, snapshot := range []bool{false, true} {
		withCluster(t, table.Config{}, func(c *cluster) {
			t := c.t
			leader, follower, other := c.roles()
			c.put(leader, "old", 1)
			next, stop := iter.Pull2(c.ints(leader).Watch(c.ctx, "", ""))
			defer stop()
			_, _, _ = next()
			c.Partition([]string{leader}, []string{follower, other})
			began := time.Now()
			_, err, _ := next()
			require.ErrorIs(t, err, table.ErrStale)
			require.LessOrEqual(t, time.Since(began), 12*time.Second)
			require.NoError(t, c.ints(other).Delete(c.ctx, "old"))
			for i := range 20 {
				c.put(other, "new", i)
			}
			if snapshot {
				require.NoError(t, errors.Join(c.nodes[follower].Snapshot(c.ctx), c.nodes[other].Snapshot(c.ctx)))
			}
			c.Heal()
			e, err, _ := next()
			require.NoError(t, err)
			if snapshot {
				require.Equal(t, map[string]int{"new": 19}, e.State)
			} else {
				require.Len(t, e.Changes, 21)
			}
			time.AfterFunc(time.Millisecond, func() { _ = c.nodes[leader].Close() })
			for err == nil {
				_, err, _ = next()
			}
			require.ErrorIs(t, err, raft.ErrClosed)
		})
	}
}

func TestSlowWatcherStartsOverAndIdleOneDoesNot(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		t := c.t
		slow, stop := iter.Pull2(c.ints("a").Watch(c.ctx, "", ""))
		defer stop()
		_, _, _ = slow()
		states := make(chan int)
		go func() {
			n := 0
			for e := range c.ints("a").Watch(c.ctx, "last", "") {
				if e.State != nil {
					n++
				}
				if len(e.Changes) > 0 || len(e.State) > 0 {
					break
				}
			}
			states <- n
		}()
		time.Sleep(time.Second)
		c.put("b", "first", 1)
		for range 20 {
			require.NoError(t, table.Of[[]byte](c.dbs["b"], "large").Put(c.ctx, "k", make([]byte, 1<<20)))
		}
		c.put("b", "last", 2)
		require.Equal(t, 1, <-states)
		e, _, _ := slow()
		require.Equal(t, map[string]int{"first": 1, "last": 2}, e.State)
	})
}

func TestWatchersOnFollowersAreNotLate(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		leader, follower, other := c.roles()
		for i := range 20 {
			next, stop := iter.Pull2(c.ints([]string{follower, other}[i%2]).Watch(c.ctx, "", ""))
			_, _, _ = next()
			c.put(leader, "k", i)
			began := time.Now()
			e, _, _ := next()
			stop()
			require.Len(c.t, e.Changes, 1)
			require.Less(c.t, time.Since(began), 5*time.Millisecond)
		}
	})
}

// The loop is that of the comment of Watch.
func TestOneValueDoesNotStopTheCluster(t *testing.T) {
	t.Run("the loop goes on", func(t *testing.T) { watchAValueOfANewerProgram(t, true) })
	t.Run("the task returns the error", func(t *testing.T) { watchAValueOfANewerProgram(t, false) })
}

func watchAValueOfANewerProgram(t *testing.T, goesOn bool) {
	type v1 struct{ Percent int }
	type v2 struct{ Percent float64 }
	var mu sync.Mutex
	seen := map[string]int{}
	old := func(n *node) {
		n.s.Go(func(ctx context.Context) error {
			for e, err := range table.Of[v1](n.db, "flags").Watch(ctx, "", "") {
				if goesOn && errors.Is(err, table.ErrStale) {
					continue
				} else if err != nil {
					return err
				}
				mu.Lock()
				if e.State != nil {
					seen[n.name] = e.State["f"].Percent
				}
				for _, row := range e.Changes {
					seen[n.name] = row.Value.Percent
				}
				mu.Unlock()
			}
			return nil
		})
	}
	withRig(t, 1, old, func(r *rig) {
		r.must(r.deploy("a", nil))
		flags := table.Of[v2](r.node("a").db, "flags")
		r.must(flags.Put(r.ctx, "f", v2{0.5}))
		time.Sleep(30 * time.Second)
		ctx, cancel := context.WithTimeout(r.ctx, 10*time.Second)
		defer cancel()
		if err := flags.Put(ctx, "f", v2{7}); err != nil {
			r.t.Fatalf("the value cannot be corrected: %v", err)
		}
		time.Sleep(5 * time.Second)
		mu.Lock()
		defer mu.Unlock()
		if seen["b"] != 7 || seen["c"] != 7 {
			r.t.Errorf("the watches have not recovered: %v", seen)
		}
	})
}

// Each client needs a second to receive 40 MiB. A node with 1,000 of them would need 40 GiB at once.
func TestWatchersThatAllStartOverDoNotAllHoldACopy(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		rows, divisor := table.Of[[]byte](g.dbs[0], "t"), sized(64, 1)
		require.True(g.T(), table.ShrinkRoomForEvents(g.dbs[0], divisor))
		for i := range 40 {
			g.must(rows.Put(g.ctx, fmt.Sprint(i), make([]byte, 1<<20/divisor)))
		}
		var mu sync.Mutex
		var watchers sync.WaitGroup
		busy, most := 0, 0
		for range 30 {
			watchers.Go(func() {
				for e, err := range rows.Watch(g.ctx, "", "") {
					if err != nil || len(e.State) != 40 {
						g.T().Errorf("got %d rows, %v", len(e.State), err)
					}
					mu.Lock()
					busy++
					most = max(most, busy)
					mu.Unlock()
					time.Sleep(time.Second)
					mu.Lock()
					busy--
					mu.Unlock()
					break
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		began := time.Now()
		for range g.ints(0).Watch(g.ctx, "", "") {
			break
		}
		waited := time.Since(began)
		if watchers.Wait(); most > 10 || waited > 100*time.Millisecond {
			g.T().Errorf("%d watchers have had a State at once, and a small one has waited for %v", most, waited)
		}
	})
}

// The loop is that of the comment of Watch. Time without a majority does not count for a TTL.
func TestWatchingTaskOutlastsAMinuteWithoutAMajority(t *testing.T) {
	withServers(t, func(w *sim.World, servers []*server.Server, dbs []*table.DB) {
		rows := table.Of[int](dbs[0], "t").WithTTL(30 * time.Second)
		require.NoError(w.T(), rows.Put(context.Background(), "k", 1))
		stale, expired := 0, make(chan struct{})
		servers[0].Go(func(ctx context.Context) error {
			for e, err := range rows.Watch(ctx, "", "") {
				if errors.Is(err, table.ErrStale) {
					stale++
					continue
				} else if err != nil {
					return err
				}
				if len(e.Changes) == 1 && e.Changes[0].Deleted {
					close(expired)
				}
			}
			return nil
		})
		time.Sleep(time.Second)
		w.Partition(names[:1], names[1:2], names[2:])
		time.Sleep(time.Minute)
		w.Heal()
		healed := time.Now()
		select {
		case <-expired:
			if stale < 5 || time.Since(healed) < 25*time.Second {
				w.T().Errorf("the watch has reported ErrStale %d times, and the expiry after %v", stale, time.Since(healed))
			}
		case <-time.After(45 * time.Second):
			w.T().Error("the watcher has not seen the expiry")
		}
	})
}

// A client's stream ends at ErrStale, and the client comes back with its cursor.
func TestCursorBeforeAnUndecodableChangeWorksOnceTheRowIsCorrected(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		cursor := c.first("a", "", "").Cursor
		require.NoError(c.t, table.Of[string](c.dbs["a"], "ints").Put(c.ctx, "k", "text"))
		for _, err := range c.ints("b").Watch(c.ctx, "", cursor) {
			require.ErrorIs(c.t, err, table.ErrStale)
			require.ErrorContains(c.t, err, `the value of "k" in "ints"`)
			break
		}
		c.put("a", "k", 1)
		require.Equal(c.t, map[string]int{"k": 1}, c.first("b", "", cursor).State)
	})
}

func TestStateHasTheRevisionOfEachRow(t *testing.T) {
	withCluster(t, table.Config{}, func(c *cluster) {
		want := map[string]string{}
		for i, key := range []string{"pear", "plum"} {
			c.put("a", key, i)
			row, err := c.ints("a").Get(c.ctx, key)
			require.NoError(c.t, err)
			want[key] = row.Revision
		}
		e := c.first("b", "", "")
		require.Equal(c.t, map[string]int{"pear": 0, "plum": 1}, e.State)
		require.Equal(c.t, want, e.Revisions)
	})
}

// An agent removes whatever the State lacks.
func TestStateNeverLacksARowThatCannotBeDecoded(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(g.ints(0).Put(g.ctx, "old", 1))
		g.must(table.Of[string](g.dbs[0], "ints").Put(g.ctx, "new", "text"))
		e, err := firstEvent(g.ints(1).Watch(g.ctx, "", ""))
		require.ErrorIs(g.T(), err, table.ErrStale)
		require.Nil(g.T(), e.State)
	})
}

func firstEvent[V any](watch iter.Seq2[table.Event[V], error]) (table.Event[V], error) {
	for e, err := range watch {
		return e, err
	}
	return table.Event[V]{}, errors.New("the watch has ended without an event")
}

// Ten slow clients want 1 MiB each, and there is room for three. The program's own watcher is current.
func TestLargeEventsWaitOnlyForTheirOwnKind(t *testing.T) {
	for name, test := range map[string]struct {
		clientsResume bool
		change        int // bytes, for the own watcher
		waits         bool
	}{
		"States, and a small change":  {false, 1, false},
		"States, and a large change":  {false, 1 << 20, false},
		"Changes, and a small change": {true, 1, false},
		"Changes, and a large change": {true, 1 << 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				require.True(g.T(), table.ShrinkRoomForEvents(g.dbs[0], 64))
				files := table.Of[[]byte](g.dbs[0], "files")
				rowWrittenAfter := func(key string, size int) (cursor string) {
					e, err := firstEvent(files.Watch(g.ctx, key, ""))
					g.must(err)
					g.must(files.Put(g.ctx, key, make([]byte, size)))
					return e.Cursor
				}
				own, cursor := rowWrittenAfter("own", test.change), rowWrittenAfter("shared", 1<<20)
				if !test.clientsResume {
					cursor = ""
				}
				var served atomic.Int64
				var clients sync.WaitGroup
				for range 10 {
					clients.Go(func() {
						for e, err := range files.Watch(g.ctx, "shared", cursor) {
							g.want(err, nil)
							g.want(len(e.State)+len(e.Changes), 1)
							served.Add(1)
							time.Sleep(time.Second)
							break
						}
					})
				}
				time.Sleep(100 * time.Millisecond)
				g.want(served.Load(), 3)

				began := time.Now()
				e, err := firstEvent(files.Watch(g.ctx, "own", own))
				g.want(err, nil)
				g.want(len(e.Changes), 1)
				g.want(time.Since(began) > 100*time.Millisecond, test.waits)
				clients.Wait()
				g.want(served.Load(), 10)
			})
		})
	}
}

func TestWatcherWithoutRoomIsToldAndMissesNothing(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		require.True(g.T(), table.ShrinkRoomForEvents(g.dbs[0], 256))
		files := table.Of[[]byte](g.dbs[0], "files")
		holder, stopHolder := iter.Pull2(files.Watch(g.ctx, "", ""))
		defer stopHolder()
		waiter, stopWaiter := iter.Pull2(files.Watch(g.ctx, "", ""))
		defer stopWaiter()
		_, _, _ = holder()
		_, _, _ = waiter()
		g.must(files.Put(g.ctx, "k", make([]byte, 600<<10)))
		_, _, _ = holder()

		_, err, _ := waiter()
		require.ErrorIs(g.T(), err, table.ErrStale)
		stopHolder()
		e, err, _ := waiter()
		g.must(err)
		require.Len(g.T(), e.Changes, 1)
	})
}
