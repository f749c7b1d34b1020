package table_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func TestHotKey(t *testing.T) {
	for _, callers := range []int{3, 60} {
		hotKey(t, callers)
	}
}

func hotKey(t *testing.T, n int) {
	withCluster(t, table.Config{}, func(c *cluster) {
		leader, follower, other := c.roles()
		entries, end := c.nodes[leader].Status().Last, time.Now().Add(sized(2500*time.Millisecond, 5*time.Second))
		var done [3]atomic.Int64
		var mu sync.Mutex
		var slowest time.Duration
		var callers sync.WaitGroup
		for i := range n {
			callers.Go(func() {
				for began := time.Now(); began.Before(end); began = time.Now() {
					_, err := c.ints([]string{leader, follower, other}[i%3]).Update(c.ctx, "n", increment)
					require.NoError(c.t, err)
					done[i%3].Add(1)
					mu.Lock()
					slowest = max(slowest, time.Since(began))
					mu.Unlock()
				}
			})
		}
		callers.Wait()
		total := done[0].Load() + done[1].Load() + done[2].Load()
		require.EqualValues(c.t, total, c.first("a", "", "").State["n"])
		perUpdate := float64(c.nodes[leader].Status().Last-entries) / float64(total)
		c.t.Logf("leader %d, followers %d and %d; %.1f entries for each update; slowest %v", done[0].Load(), done[1].Load(), done[2].Load(), perUpdate, slowest)
		require.Less(c.t, perUpdate, 4.0)
		require.Less(c.t, slowest, 2*time.Second)
	})
}

// Requests arrive at 400 a second, whatever becomes of them. Each has a second to count itself.
func TestCounterAt400RequestsASecond(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		var ok, uncertain, late atomic.Int64
		var requests sync.WaitGroup
		n := sized(1200, 4000)
		for i := range n {
			time.Sleep(2500 * time.Microsecond)
			requests.Go(func() {
				ctx, cancel := context.WithTimeout(g.ctx, time.Second)
				defer cancel()
				if _, err := g.ints(i%3).Update(ctx, "n", increment); errors.Is(err, raft.ErrUncertain) {
					uncertain.Add(1)
				} else if err == nil {
					if ok.Add(1); i >= n/2 {
						late.Add(1)
					}
				}
			})
		}
		requests.Wait()
		if int(ok.Load()) != n {
			g.T().Errorf("%d of %d have succeeded, %d of the second half; %d are uncertain", ok.Load(), n, late.Load(), uncertain.Load())
		}
	})
}

// Each of the Updates that meet has its own outcome, and its panic stays with its caller.
func TestUpdatesThatMeetStayApart(t *testing.T) {
	withGroup(t, table.Config{MaxBytes: 1000}, func(g *group) {
		text, refusal := table.Of[string](g.dbs[1], "t"), errors.New("no")
		var callers sync.WaitGroup
		var added, perhaps atomic.Int64
		for i := range 120 {
			callers.Go(func() {
				defer func() {
					if p := recover(); (p != nil) != (i%6 == 1) {
						g.T().Errorf("call %d: the panic is %v", i, p)
					}
				}()
				ctx, cancel := context.WithTimeout(g.ctx, []time.Duration{time.Duration(i) * time.Millisecond / 4, time.Minute}[min(i%6, 1)])
				defer cancel()
				_, err := text.Update(ctx, "k", func(s *string, _ bool) error {
					switch *s += "x"; {
					case i%6 == 1:
						panic("a bug")
					case i%6 == 2:
						return refusal
					case i == 3:
						*s += string(make([]byte, 2000))
					}
					return nil
				})
				switch {
				case i%6 == 2 && err == refusal, i == 3 && errors.Is(err, table.ErrFull), i%6 == 0 && errors.Is(err, raft.ErrDropped):
				case i%6 == 0 && errors.Is(err, raft.ErrUncertain):
					perhaps.Add(1)
				case err == nil && i%6 != 2 && i != 3:
					added.Add(1)
				default:
					g.T().Errorf("call %d: %v", i, err)
				}
			})
		}
		callers.Wait()
		row, err := text.Get(g.ctx, "k")
		if n := int64(len(row.Value)); err != nil || n < added.Load() || n > added.Load()+perhaps.Load() {
			g.T().Errorf("%d are applied, %v; %d have succeeded, and %d are uncertain", n, err, added.Load(), perhaps.Load())
		}
	})
}

// Updates that meet are linearizable while leaders are cut off and callers give up.
func TestUpdatesCountOnceUnderFaults(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		var mu sync.Mutex
		var callers sync.WaitGroup
		partitions := sized(2, 4)
		seen, highest, uncertain, end := map[int]bool{}, 0, 0, time.Now().Add(time.Duration(partitions)*5*time.Second)
		for i := range 24 {
			callers.Go(func() {
				for r := g.Rand(fmt.Sprint(i)); time.Now().Before(end); time.Sleep(time.Duration(r.IntN(40)) * time.Millisecond) {
					mu.Lock()
					before := highest
					mu.Unlock()
					ctx, cancel := context.WithTimeout(g.ctx, time.Millisecond<<r.IntN(12))
					n, err := g.ints(i%3).Update(ctx, "n", increment)
					cancel()
					mu.Lock()
					if errors.Is(err, raft.ErrUncertain) {
						uncertain++
					} else if err == nil && (seen[n] || n <= before) || err != nil && !errors.Is(err, raft.ErrDropped) {
						g.T().Errorf("got %d, %v after %d", n, err, before)
					} else if err == nil {
						seen[n], highest = true, max(highest, n)
					}
					mu.Unlock()
				}
			})
		}
		for i := range partitions {
			time.Sleep(2 * time.Second)
			g.Partition([]string{g.names[i%3]}, []string{g.names[(i+1)%3], g.names[(i+2)%3]})
			time.Sleep(2500 * time.Millisecond)
			g.Heal()
		}
		callers.Wait()
		if row, err := g.ints(0).Get(g.ctx, "n"); err != nil || len(seen) < 100 || row.Value < len(seen) || row.Value > len(seen)+uncertain {
			g.T().Errorf("the count is %d, %v; %d have succeeded, and %d are uncertain", row.Value, err, len(seen), uncertain)
		}
	})
}

func TestUpdatesThatWaitShareOneEntry(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(g.ints(0).Put(g.ctx, "n", 0))
		before := g.nodes[0].Status().Last
		var callers sync.WaitGroup
		for range 50 {
			callers.Go(func() { _, _ = g.ints(0).Update(g.ctx, "n", increment) })
		}
		callers.Wait()
		row, err := g.ints(0).Get(g.ctx, "n")
		g.must(err)
		g.want(row.Value, 50)
		g.want(g.nodes[0].Status().Last-before, 2)
	})
}

// A quarter of the calls write a value that is refused, and another quarter fail by themselves.
func TestRefusedUpdateCostsItsBatchNothing(t *testing.T) {
	type hits struct {
		Count int
		Agent string
	}
	errOwn := errors.New("the function refuses")
	withGroup(t, table.Config{}, func(g *group) {
		pages := table.Of[hits](g.dbs[1], "hits")
		g.must(pages.Put(g.ctx, "home", hits{}))
		before := g.nodes[0].Status().Last
		var callers sync.WaitGroup
		for i := range 100 {
			callers.Go(func() {
				_, err := pages.Update(g.ctx, "home", func(h *hits, _ bool) error {
					h.Count++
					switch i % 4 {
					case 0:
						h.Agent = "caf\xe9"
					case 1:
						return errOwn
					}
					return nil
				})
				switch i % 4 {
				case 0:
					g.wantError(err, `table "hits"`)
				case 1:
					g.want(err, errOwn)
				default:
					g.want(err, nil)
				}
			})
		}
		callers.Wait()
		row, err := pages.Get(g.ctx, "home")
		g.must(err)
		g.want(row.Value, hits{Count: 50})
		require.LessOrEqual(g.T(), g.nodes[0].Status().Last-before, uint64(2), "entries")
	})
}
