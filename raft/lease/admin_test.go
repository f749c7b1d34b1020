package lease

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

func TestListReturnsAllPartsInOrder(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		other := w.acquire(l, "other")
		go l.Acquire(background, "other")
		want := make([]Info, maxNames+1)
		var all sync.WaitGroup
		for i := range want {
			name := fmt.Sprintf("shard/%04d", i)
			all.Go(func() { want[i] = Info{name, "l", w.acquire(l, name).Token(), 0} })
		}
		all.Wait()
		for prefix, want := range map[string][]Info{"shard/": want, "o": {{"other", "l", other.Token(), 1}}, "none": nil} {
			got, err := w.of("a").List(background, prefix)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		require.Equal(t, Stats{Held: maxNames + 2, Acquired: maxNames + 2, Waiting: 1}, l.Stats())
		require.Equal(t, Stats{GroupSessions: 1, GroupHeld: maxNames + 2, GroupWaiting: 1}, w.of(w.leader()).Stats())
	})
}

// memberWithLeases returns a member that is not running, and the sorted names of its leases.
func memberWithLeases(count int) (m *member, names []string) {
	m = &member{state: newState()}
	holder := &session{node: "a"}
	for i := range count {
		name := fmt.Sprintf("room/%06d", i)
		m.state.queues[name] = []*request{{session: holder, name: name}}
		names = append(names, name)
	}
	return m, names
}

// A member drops names whenever it has collected 2*maxNames.
func TestPartOfAListHasTheSmallestNames(t *testing.T) {
	for _, count := range []int{maxNames, 2*maxNames - 1, 2 * maxNames, 2*maxNames + 1, 7 * maxNames} {
		t.Run(fmt.Sprint(count), func(t *testing.T) {
			m, want := memberWithLeases(count)
			for after := ""; len(want) > 0; {
				var got []string
				for _, l := range m.list("room/", after) {
					got = append(got, l.Name)
				}
				require.Equal(t, want[:min(len(want), maxNames)], got)
				after, want = got[len(got)-1], want[len(got):]
			}
		})
	}
}

// BenchmarkListPart returns the first part of a list of 100,000 leases.
func BenchmarkListPart(b *testing.B) {
	m, _ := memberWithLeases(100_000)
	b.ReportAllocs()
	for b.Loop() {
		m.list("", "")
	}
}

func TestRevokedLeaseEndsBeforeTheNextOneBegins(t *testing.T) {
	for name, tt := range map[string]struct {
		fault     func(w *world, held *Lease)
		limit     time.Duration
		othersEnd bool
	}{
		"the work hangs":        {func(*world, *Lease) {}, testTTL / 3, false},
		"the leader crashes":    {func(w *world, _ *Lease) { w.crash(w.leader()) }, testTTL, false},
		"the holder is cut off": {func(w *world, _ *Lease) { w.Partition([]string{"p"}, group) }, 2 * testTTL, true},
		"the holder ignores it": {func(_ *world, held *Lease) { held.session.holdings.remove(held) }, 2 * testTTL, true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, sim.Config{}, func(t *testing.T, w *world) {
				p, q := w.connect("p"), w.connect("q")
				held, other := w.acquire(p, "x"), w.acquire(p, "y")
				revoked, err := q.Revoke(background, "y", held.Token())
				require.NoError(t, err)
				require.False(t, revoked, "another token")
				cause := make(chan error, 1)
				go func() {
					w.acquire(q, "x")
					cause <- context.Cause(held.Context())
				}()
				time.AfterFunc(time.Second/2, func() { tt.fault(w, held) })
				start := time.Now()
				revoked, err = q.Revoke(background, "x", held.Token())
				require.NoError(t, err)
				require.True(t, revoked)
				require.LessOrEqual(t, time.Since(start), tt.limit)
				require.ErrorIs(t, <-cause, ErrLost)
				time.Sleep(2 * testTTL)
				require.Equal(t, tt.othersEnd, other.Context().Err() != nil)
				require.Positive(t, p.Stats().Lost)
			})
		})
	}
}

func TestRestoredGroupKeepsTheGuarantees(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		p, slot := w.connect("p"), time.Now()
		_, err := p.Once(background, "job", slot, doNothing)
		require.NoError(t, err)
		w.acquire(p, "before")
		var backup bytes.Buffer
		require.NoError(t, w.of(w.leader()).Node().Backup(background, &backup))
		after := w.acquire(p, "after")
		for _, name := range group {
			w.crash(name)
		}

		host, err := raft.NewHost(raft.HostConfig{Transport: w.Restart("a", nil)})
		require.NoError(t, err)
		defer host.Close()
		config := Config{Storage: raft.NewMemoryStorage(), Voters: []string{"a"}, Backup: &backup}
		restored, err := Start(host, config)
		require.NoError(t, err)
		defer restored.Close()
		require.Greater(t, w.acquire(restored, "after").Token(), after.Token())
		require.ErrorIs(t, context.Cause(after.Context()), ErrLost, "a lease that the backup does not have")
		w.acquire(p, "before")
		ran, err := p.Once(background, "job", slot, doNothing)
		require.NoError(t, err)
		require.False(t, ran)

		require.NoError(t, restored.Close())
		start := time.Now()
		again, err := Start(host, config)
		require.NoError(t, err)
		defer again.Close()
		require.Zero(t, time.Since(start), "only a restore waits")
	})
}
