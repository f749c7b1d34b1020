package lease

import (
	"bytes"
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/logtest"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// startAlone starts node a again, as the only voter.
func (w *world) startAlone(config Config) *Leases {
	host, err := raft.NewHost(raft.HostConfig{Transport: w.Restart("a", nil)})
	require.NoError(w.T(), err)
	config.Voters = []string{"a"}
	l, err := Start(host, config)
	require.NoError(w.T(), err)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.leases["a"], w.stops["a"] = l, func() { _ = l.Close(); _ = host.Close() }
	return l
}

// An oldGroup is what is left of a group that was lost.
type oldGroup struct {
	backup *bytes.Buffer
	disk   *raft.MemoryStorage // of node a
	held   *Lease              // by x, which is cut off; the backup and the disk lack it
}

func (w *world) loseGroup() oldGroup {
	old := oldGroup{backup: new(bytes.Buffer)}
	w.lead("b")
	require.NoError(w.T(), w.of("b").Node().Backup(background, old.backup))
	w.crash("a")
	old.disk, old.held = w.disks["a"].Clone(), w.acquire(w.connect("x"), "job")
	w.crash("b")
	w.crash("c")
	w.Cut("x", "a")
	return old
}

func TestOneHolderAfterARestoreOrARecovery(t *testing.T) {
	alone := raft.Membership{Voters: []string{"a"}}
	for name, restore := range map[string]func(t *testing.T, old oldGroup) Config{
		"Config.Backup": func(_ *testing.T, old oldGroup) Config {
			return Config{Storage: raft.NewMemoryStorage(), Backup: old.backup}
		},
		"with a shorter TTL": func(_ *testing.T, old oldGroup) Config {
			return Config{Storage: raft.NewMemoryStorage(), Backup: old.backup, TTL: testTTL / 10}
		},
		"raft.Restore": func(t *testing.T, old oldGroup) Config {
			storage := raft.NewMemoryStorage()
			require.NoError(t, raft.Restore(storage, raft.Identity{Group: groupName, Node: "a"}, alone, old.backup))
			return Config{Storage: storage}
		},
		"raft.Recover": func(t *testing.T, old oldGroup) Config {
			_, err := raft.Recover(old.disk, alone)
			require.NoError(t, err)
			return Config{Storage: old.disk}
		},
	} {
		for _, taker := range []string{"a", "process with a session"} {
			t.Run(name+"/"+taker, func(t *testing.T) {
				simulate(t, sim.Config{}, func(t *testing.T, w *world) {
					w.acquire(w.connect("process with a session"), "other")
					old := w.loseGroup()
					w.startAlone(restore(t, old))
					require.Greater(t, w.acquire(w.of(taker), "job").Token(), old.held.Token())
					require.ErrorIs(t, context.Cause(old.held.Context()), ErrLost, "one holder")
				})
			})
		}
	}
}

func TestWaitAfterARestoreIsNamedAndEndsWithTheFirstEpoch(t *testing.T) {
	log := logtest.CaptureDefault(t)
	simulate(t, sim.Config{}, func(t *testing.T, w *world) {
		storage := raft.NewMemoryStorage()
		restart := func() *Leases {
			w.crash("a")
			storage = storage.Clone()
			return w.startAlone(Config{Storage: storage})
		}
		l := w.startAlone(Config{Storage: storage, Backup: w.loseGroup().backup})
		_, err := l.AcquireWithin(background, "job", testTTL/2)
		require.ErrorContains(t, err, "restored or recovered")
		require.Zero(t, l.Stats().GroupSessions, "a call that gives up leaves no session")
		require.Regexp(t, `WARN msg="lease: the group was restored .* wait=10s node=a`, text(log))

		l = restart() // within the wait, which begins again
		ctx, cancel := context.WithTimeout(background, testTTL*9/10)
		defer cancel()
		_, err = l.List(ctx, "")
		require.ErrorContains(t, err, "restored or recovered")
		w.acquire(l, "job")

		start := time.Now()
		w.acquire(restart(), "other")
		require.Less(t, time.Since(start), testTTL/2)
	})
}
