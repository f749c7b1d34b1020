package lease

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
)

func TestInvalidArguments(t *testing.T) {
	node, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer node.Close()
	host, err := raft.NewHost(raft.HostConfig{Transport: node})
	require.NoError(t, err)
	defer host.Close()
	for _, tt := range []struct {
		config Config
		text   string
	}{
		{Config{}, "lease: invalid: Config.Storage is nil: must be set"},
		{Config{Storage: raft.NewMemoryStorage(), TTL: time.Millisecond}, "lease: invalid: Config.TTL is 1ms: must be from 1s to 1h"},
	} {
		_, err := Start(host, tt.config)
		require.ErrorIs(t, err, ErrInvalid)
		require.EqualError(t, err, tt.text)
	}
	_, err = Start(host, Config{Storage: raft.NewMemoryStorage(), Voters: []string{"b", "c"}})
	require.ErrorIs(t, err, raft.ErrInvalid)
	_, err = Connect(node)
	require.ErrorIs(t, err, ErrInvalid)

	l, err := Connect(node, "a")
	require.NoError(t, err)
	defer l.Close()
	for _, name := range []string{"", strings.Repeat("x", MaxName+1)} {
		_, err := l.Acquire(t.Context(), name)
		require.ErrorIs(t, err, ErrInvalid)
		for range l.Leaders(t.Context(), name) {
			t.Error("an invalid name has no leader")
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	_, err = l.Acquire(ctx, "x")
	require.ErrorIs(t, err, context.DeadlineExceeded)
	require.ErrorContains(t, err, "lease: no answer from the group: ")
}

func TestCloseEndsLeasesAndWaitingCalls(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l, next := w.connect("l"), w.connect("next")
		held := w.acquire(l, "x")
		w.acquire(next, "y")
		waiting := make(chan error)
		go func() {
			_, err := l.Acquire(background, "y")
			waiting <- err
		}()
		time.Sleep(time.Second)
		start := time.Now()
		require.NoError(t, l.Close())
		require.NoError(t, l.Close())
		require.Less(t, time.Since(start), time.Second/10)
		require.ErrorIs(t, <-waiting, ErrClosed)
		require.ErrorIs(t, context.Cause(held.Context()), ErrClosed)
		held.Release()
		_, err := l.Acquire(background, "z")
		require.ErrorIs(t, err, ErrClosed)

		_, err = next.TryAcquire(background, "x")
		require.ErrorIs(t, err, ErrHeld, "the work may not have ended")
		w.acquire(next, "x")
		require.Less(t, time.Since(start), testTTL+testTTL/10)
	})
}

func TestLeaders(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		p, q := w.connect("p"), w.connect("q")
		ctx, cancel := context.WithCancel(background)
		defer cancel()
		leaders := make(chan Leader)
		go func() {
			defer close(leaders)
			for leader := range w.of("a").Leaders(ctx, "x") {
				leaders <- leader
			}
		}()
		require.Equal(t, Leader{}, <-leaders)
		first := w.acquire(p, "x")
		require.Equal(t, Leader{"p", first.Token()}, <-leaders)
		time.Sleep(3 * testTTL)
		first.Release()
		require.Equal(t, Leader{}, <-leaders)
		second := w.acquire(q, "x")
		require.Equal(t, Leader{"q", second.Token()}, <-leaders)
		w.crash("q")
		require.Equal(t, Leader{}, <-leaders)
		cancel()
		_, more := <-leaders
		require.False(t, more)
	})
}

// A node that joins later gets the state of the group, and can replace another one.
func TestNodeIsReplaced(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		held := w.acquire(l, "x")
		host, err := raft.NewHost(raft.HostConfig{Transport: w.Join("d")})
		require.NoError(t, err)
		defer host.Close()
		d, err := Start(host, Config{Storage: raft.NewMemoryStorage()})
		require.NoError(t, err)
		defer d.Close()
		ctx, cancel := context.WithTimeout(background, time.Minute)
		defer cancel()
		require.NoError(t, w.of("b").Node().Reconfigure(ctx, raft.Membership{Voters: []string{"b", "c", "d"}}))
		w.crash("a")
		w.crash("b")
		w.Restart("b", w.start)
		time.Sleep(2 * testTTL)
		require.NoError(t, held.Context().Err())
		_, err = d.TryAcquire(ctx, "x")
		require.ErrorIs(t, err, ErrHeld)
	})
}

func TestMemberRestoresItsSnapshot(t *testing.T) {
	m := member{state: newState(), watches: watches{}}
	commands := []raft.Command{
		{Index: 1, Data: (&command{kind: openSession, node: "n"}).append(nil)},
		{Index: 2, Data: []byte("malformed")[:0]},
		{Index: 3, Data: (&command{kind: changeRequests, session: 1, batch: 1, operations: []operation{{acquire, 1, "x"}}}).append(nil)},
	}
	require.NoError(t, m.Apply(commands))
	write, err := m.Snapshot()
	require.NoError(t, err)
	var b bytes.Buffer
	require.NoError(t, write(&b))
	restored := member{state: newState(), watches: watches{}}
	require.NoError(t, restored.Restore(&b))
	require.Equal(t, Leader{"n", 3}, restored.state.holder("x"))
	require.ErrorContains(t, restored.Restore(strings.NewReader("\x01")), "malformed")
}

func TestAcquireWithinLimitsOnlyTheWait(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		p, q := w.connect("p"), w.connect("q")
		held, err := p.AcquireWithin(background, "x", 5*time.Second)
		require.NoError(t, err)
		_, err = q.AcquireWithin(background, "x", 6*time.Second)
		require.ErrorIs(t, err, ErrHeld)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.NoError(t, held.Context().Err())
		held.Release()
		w.acquire(p, "x") // q has left the queue

		w.Partition([]string{"q"}, group)
		_, err = q.AcquireWithin(background, "y", time.Second)
		require.EqualError(t, err, `lease: no answer from the group: nodes ["a" "b" "c"]: context deadline exceeded`)
		_, err = q.AcquireWithin(background, "y", 0)
		require.ErrorIs(t, err, ErrInvalid)
	})
}

func TestClosedLeaderHandsOver(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.connect("l")
		w.acquire(l, "x")
		time.Sleep(time.Second)
		start := time.Now()
		var closing sync.WaitGroup
		defer closing.Wait()
		closing.Go(func() { w.of(w.leader()).Close() })
		w.Wait()
		w.acquire(l, "y")
		require.Less(t, time.Since(start), testTTL/20, "half of an election timeout")
	})
}

// watchMany starts n loops over Leaders, and checks that they learn of changes within limit.
func (w *world) watchMany(l *Leases, n int, limit time.Duration) {
	seen := make([]chan Leader, n)
	for i := range seen {
		seen[i] = make(chan Leader, 2)
		go func() {
			for leader := range l.Leaders(background, fmt.Sprint("shard", i)) {
				seen[i] <- leader
			}
		}()
	}
	for i := range seen {
		require.Zero(w.T(), <-seen[i])
	}
	for _, i := range []int{0, n / 2, n - 1} {
		start, name := time.Now(), fmt.Sprint("shard", i)
		want := Leader{"a", w.acquire(w.of("a"), name).Token()}
		require.Equal(w.T(), want, <-seen[i])
		for leader := range l.Leaders(background, name) {
			require.Equal(w.T(), want, leader, "a loop that begins later")
			break
		}
		require.Less(w.T(), time.Since(start), limit)
	}
}

func TestWatchingManyLeasesLosesNoLease(t *testing.T) {
	simulate(t, sim.Config{Queue: 64}, func(t *testing.T, w *world) {
		l := w.connect("l")
		held := w.acquire(l, "mine")
		w.watchMany(l, 5000, time.Second/10)
		time.Sleep(testTTL)
		require.NoError(t, held.Context().Err())
	})
}

func TestAHostOnWhichNoClientLooksIsRefused(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		host, err := raft.NewHost(raft.HostConfig{Transport: w.Join("x"), Service: "other"})
		require.NoError(t, err)
		defer host.Close()
		_, err = Start(host, Config{Storage: raft.NewMemoryStorage(), Voters: []string{"x"}})
		require.ErrorIs(t, err, ErrInvalid)
		require.ErrorContains(t, err, "HostConfig.Service")
	})
}

func TestConcurrentCallsOfCloseReturnInASimulation(t *testing.T) {
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		l := w.of(group[0])
		w.acquire(l, "x")
		closed := make(chan error)
		go func() { closed <- l.Close() }()
		require.NoError(t, l.Close())
		require.NoError(t, <-closed)
	})
}
