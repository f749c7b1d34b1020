package lease

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/logtest"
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

// The new group has a tenth of the TTL, so only the record in its data makes it wait long enough.
func TestOneHolderWithFaultsDuringTheWaitAfterARestore(t *testing.T) {
	sim.Seeds(t, 2, func(t *testing.T, seed uint64) {
		simulate(t, sim.Config{Seed: seed}, func(t *testing.T, w *world) {
			w.acquire(w.connect("process with a session"), "other")
			old, random := w.loseGroup(), w.Rand("faults")
			all, recovers := raft.Membership{Voters: group}, random.IntN(2) == 0
			w.ttl, w.voters = testTTL/10, nil
			for _, name := range group {
				storage, err := raft.NewMemoryStorage(), error(nil)
				if !recovers {
					err = raft.Restore(storage, raft.Identity{Group: groupName, Node: name}, all, bytes.NewReader(old.backup.Bytes()))
				} else if name == "a" {
					storage = old.disk
					_, err = raft.Recover(storage, all)
				}
				require.NoError(t, err)
				w.disks[name].MemoryStorage = storage
				w.Cut("x", name)
				w.Restart(name, w.start)
			}

			var takers sync.WaitGroup
			defer takers.Wait()
			for _, l := range []*Leases{w.of("process with a session"), w.connect("new process")} {
				takers.Go(func() {
					held, err := l.AcquireWithin(background, "job", 10*testTTL)
					if assert.NoError(t, err) {
						assert.ErrorIs(t, context.Cause(old.held.Context()), ErrLost, "one holder")
						assert.Greater(t, held.Token(), old.held.Token())
						held.Release()
					}
				})
			}
			for range 8 {
				time.Sleep(time.Duration(random.Int64N(int64(testTTL / 5))))
				name := group[random.IntN(len(group))]
				ctx, cancel := context.WithTimeout(background, w.ttl)
				switch node := w.of(name).Node(); random.IntN(3) { // the calls fail while there is no leader
				case 0:
					_ = node.TransferLeadership(ctx, name)
				case 1:
					_ = node.Snapshot(ctx)
				case 2:
					w.crash(name)
					w.Restart(name, w.start)
				}
				cancel()
			}
		})
	})
}
