package table_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/machinehooks"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/sim"
)

func (p *program) checkReady() error { return machinehooks.Of(p.db.StateMachine()).CheckReady() }

// entriesDuring returns how many entries the log gets in a time.
func (f *fleet) entriesDuring(name string, d time.Duration) uint64 {
	node := f.on(name).node
	f.must(node.Barrier(f.ctx))
	before := node.Status().Last
	time.Sleep(d)
	return node.Status().Last - before
}

func TestNodeIsReadyOnlyWithItsIndexes(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		f.kill("c")
		a := f.deploy("a", 2)
		require.ErrorContains(f.T(), a.checkReady(), "not built")
		time.Sleep(20 * time.Second)
		require.ErrorContains(f.T(), a.checkReady(), `"c"`)
		f.must(f.on("b").checkReady())
		f.start(f.Restart("c", nil), 1, f.voters, nil)
		time.Sleep(20 * time.Second)
		f.must(a.checkReady())
	})
}

func TestNodeWithoutALeaderDoesNotCallItsIndexUnbuilt(t *testing.T) {
	withVersions(t, 2, 2, 2, func(f *fleet) {
		time.Sleep(20 * time.Second)
		f.must(f.on("a").checkReady())
		f.must(f.on("a").node.Snapshot(f.ctx))
		f.kill("b")
		f.kill("c")
		a := f.deploy("a", 2)
		time.Sleep(20 * time.Second)
		require.ErrorContains(f.T(), a.checkReady(), "is built, but this node must first catch up")
	})
}

func TestWriteBeforeTheClaimDoesNotCallItsIndexUnbuilt(t *testing.T) {
	withVersions(t, 2, 2, 1, func(f *fleet) {
		time.Sleep(20 * time.Second)
		mayClaim := make(chan struct{})
		f.prepare = func(p *program) {
			hooks := machinehooks.Of(p.db.StateMachine())
			start := hooks.Started
			hooks.Started = func(node machinehooks.Node) {
				barrier := node.Barrier
				node.Barrier = func(ctx context.Context) error {
					<-mayClaim
					return barrier(ctx)
				}
				start(node)
			}
		}
		c := f.deploy("c", 2)
		err := c.accounts.Put(f.within(20*time.Second), "1", account{Email: "x"})
		f.fails(err, raft.ErrDropped, "is built, but this node must first catch up and claim it")

		close(mayClaim)
		f.must(c.accounts.Put(f.ctx, "1", account{Email: "x"}))
	})
}

func TestFirstIndexWaitsForTheUpgradeOfAllMembers(t *testing.T) {
	const levelOfRelease19 = 5
	withVersions(t, 1, 1, 1, func(f *fleet) {
		var upgraded atomic.Bool
		f.prepare = func(p *program) {
			hooks := machinehooks.Of(p.db.StateMachine())
			start := hooks.Started
			hooks.Started = func(node machinehooks.Node) {
				check := node.CheckLevel
				node.CheckLevel = func(ctx context.Context, level uint64) error {
					if level > levelOfRelease19 && !upgraded.Load() {
						level += 100 // so that all members are too old
					}
					return check(ctx, level)
				}
				start(node)
			}
		}
		before := f.lastChange("b")
		a := f.deploy("a", 2)
		err := a.accounts.Put(f.within(time.Minute), "1", account{Email: "x"})
		f.fails(err, raft.ErrVersion, `"b", "c" runs an older release`)
		f.fails(err, raft.ErrDropped, "")
		_, err = a.byTenant.Count(f.within(time.Minute))
		f.fails(err, raft.ErrVersion, "")
		f.equal(f.lastChange("b"), before)

		upgraded.Store(true)
		time.Sleep(5 * time.Second)
		f.must(a.accounts.Put(f.ctx, "1", account{Email: "x"}))
	})
}

// The oldest rows have no text, so the estimate is too low.
func TestBuildThatTurnsOutTooLargeStopsQuietlyAndLeavesRoom(t *testing.T) {
	const maxBytes = 1_400_000
	type note struct{ Text string }
	type tag struct{ Name string }
	withFleet(t, 1, table.Config{MaxBytes: maxBytes}, [3]int{1, 1, 1}, func(f *fleet) {
		old := f.on("b").db
		notes := table.Of[note](old, "notes")
		f.must(old.Atomically(f.ctx, func(tx *table.Tx) (err error) {
			for i := range 2000 {
				err = errors.Join(err, notes.In(tx).Put(fmt.Sprintf("%04d", i), note{strings.Repeat("x", 400*(i/1000))}))
			}
			return err
		}))
		var byText table.Index[note, string]
		var byName table.Index[tag, string]
		a := f.deployWith("a", func(db *table.DB) {
			byText = table.By(table.Of[note](db, "notes"), func(n *note) *string { return &n.Text })
			byName = table.By(table.Of[tag](db, "tags"), func(t *tag) *string { return &t.Name })
		})
		_, err := byText.Count(f.within(time.Minute))
		f.fails(err, table.ErrFull, "raise table.Config.MaxBytes")
		f.equal(countIn(f, byName.Range), 0) // another index that fits is built all the same
		time.Sleep(5 * time.Second)
		f.equal(f.entriesDuring("a", time.Minute), 0)
		stats := a.Stats()
		require.LessOrEqual(f.T(), stats.Bytes, int64(maxBytes*9/10))
		require.Positive(f.T(), stats.Indexes[0].Progress)
		require.ErrorIs(f.T(), stats.Indexes[0].Obstacle, table.ErrFull)
		require.NoError(f.T(), stats.Indexes[1].Obstacle)

		f.must(notes.Rewrite(f.ctx, "1", func(_ *table.Tx, row *table.Row[note]) error {
			row.Deleted = row.Key >= "1800"
			return nil
		}))
		time.Sleep(5 * time.Second)
		f.equal(countIn(f, byText.Range), 1800)
	})
}

func TestBuildLeavesRoomForTheIdempotencyKeys(t *testing.T) {
	withFleet(t, 1, table.Config{MaxBytes: 100_000}, [3]int{1, 1, 1}, func(f *fleet) {
		store := f.on("b").db.RetryStore("accounts")
		_, err := store.Claim(f.ctx, "first", make([]byte, 35_000), time.Hour)
		f.must(err)
		f.fill("b", 60)
		_, err = f.deploy("a", 2).byTenant.Count(f.within(time.Minute))
		f.fails(err, table.ErrFull, "")
		_, err = store.Claim(f.ctx, "second", []byte("x"), time.Hour)
		f.must(err)
	})
}

func TestIndexThatDoesNotFitIsNotBegun(t *testing.T) {
	withFleet(t, 1, table.Config{MaxBytes: 700_000}, [3]int{1, 1, 1}, func(f *fleet) {
		f.fill("a", 2000)
		before := f.on("a").db.Stats().Bytes
		a := f.deploy("a", 2)
		f.fails(a.accounts.Put(f.within(time.Minute), "new", account{}), table.ErrFull, "needs about")
		require.Less(f.T(), a.db.Stats().Bytes-before, int64(200), "more than a claim")
	})
}

func TestNodeGetsItsIndexesInAFullDBWithAMemberDown(t *testing.T) {
	withFleet(t, 1, table.Config{MaxBytes: 10_000}, [3]int{2, 1, 1}, func(f *fleet) {
		rows := 0
		countIn(f, f.on("a").byTenant.Range)
		for f.on("a").accounts.Put(f.ctx, fmt.Sprint(rows), account{Email: fmt.Sprint(rows)}) == nil {
			rows++
		}
		f.kill("c")
		f.config.MaxBytes = 5000
		b := f.deploy("b", 2)
		f.fails(b.accounts.Put(f.within(time.Minute), "1", account{Email: "0"}), table.ErrDuplicate, "")
		f.must(b.checkReady())
	})
}

// The table is empty and the time short, so that the test also ends if they do.
func TestNodesDoNotDropAndBuildInTurn(t *testing.T) {
	withVersions(t, 2, 3, 1, func(f *fleet) {
		time.Sleep(3 * time.Second)
		f.equal(f.entriesDuring("a", time.Second), 0)
		f.equal(len(f.indexNames("c")), 3)
	})
}

func TestIndexesCostNoWritesWhileIdleOrAfterRestarts(t *testing.T) {
	withVersions(t, 2, 3, 1, func(f *fleet) {
		f.ctx = f.T().Context()
		f.fill("c", 100)
		time.Sleep(10 * time.Second)
		before := f.lastChange("a")
		f.equal(f.entriesDuring("a", sized(time.Minute, 10*time.Hour)), 0)
		for i := range sized(6, 200) {
			name := f.voters[i%3]
			p := f.deploy(name, f.on(name).version)
			f.must(p.node.Barrier(f.ctx))
			time.Sleep(time.Second)
			f.must(p.checkReady())
		}
		f.equal(f.lastChange("a"), before)
	})
}

// A leader that is cut off has the removal in its own log, until it hears of the next leader.
func TestRemovalThatIsNeverCommittedEndsNoClaim(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		d := f.start(f.Join("d"), 2, nil, nil)
		f.must(f.on("a").node.AddLearner(f.ctx, "d"))
		countIn(f, d.byTenant.Range)
		before := f.lastChange("d")
		for range 6 { // so that one of them meets the look at the members
			leader := d.node.Status().Leader
			for _, other := range []string{"a", "b", "c", "d"} {
				if other != leader {
					f.Cut(leader, other)
					f.Cut(other, leader)
				}
			}
			node := f.on(leader).node
			require.Error(f.T(), node.Reconfigure(f.within(100*time.Millisecond), raft.Membership{Voters: f.voters}))
			require.Empty(f.T(), node.Status().Membership.Learners)
			time.Sleep(5 * time.Second)
			f.Heal()
			time.Sleep(2 * time.Second)
			f.equal(f.lastChange("d"), before)
		}
	})
}

func TestOnlyNodeWithAnIndexIsRemovedAndAddedAgain(t *testing.T) {
	withVersions(t, 1, 1, 2, func(f *fleet) {
		c := f.on("c")
		f.must(c.accounts.Put(f.ctx, "1", account{Email: "x"}))
		f.must(f.on("a").node.Remove(f.ctx, "c"))
		time.Sleep(30 * time.Second)
		f.equal(f.indexNames("a"), "[]")
		require.Error(f.T(), c.accounts.Put(f.within(5*time.Second), "2", account{Email: "x"}))
		f.must(f.on("a").node.AddLearner(f.ctx, "c"))
		time.Sleep(10 * time.Second)
		f.fails(c.accounts.Put(f.ctx, "2", account{Email: "x"}), table.ErrDuplicate, "")
	})
}

func TestWaitForAnIndexEndsIfTheNodeIsRemoved(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		f.start(f.Join("d"), 1, nil, nil)
		f.must(f.on("a").node.AddLearner(f.ctx, "d"))
		f.kill("d") // so the first index waits
		c := f.deploy("c", 2)
		var caller sync.WaitGroup
		defer caller.Wait()
		caller.Go(func() {
			_, err := c.byEmail.Count(f.within(2 * time.Minute))
			f.fails(err, raft.ErrRemoved, "not built")
		})
		time.Sleep(20 * time.Second)
		f.must(f.on("a").node.Remove(f.ctx, "c"))
	})
}

func TestBackupWithIndexesIsRestoredUnderOtherNames(t *testing.T) {
	withVersions(t, 2, 3, 1, func(f *fleet) {
		f.fill("c", 100)
		countIn(f, f.on("a").byTenant.Range)
		countIn(f, f.on("b").byScore.Range)
		var backup bytes.Buffer
		f.must(f.on("a").node.Backup(f.ctx, &backup))
		x := f.start(f.Join("x"), 3, []string{"x"}, backup.Bytes())
		f.fails(x.accounts.Put(f.ctx, "twin", account{Email: "7@example.com"}), table.ErrDuplicate, "")
		time.Sleep(10 * time.Second)
		indexes := x.db.Stats().Indexes
		require.Len(f.T(), indexes, 2)
		for _, ix := range indexes {
			f.equal(ix.ClaimedBy, "[x]")
		}
		f.equal(countIn(f, x.byScore.Is("t3").Range), 10)
	})
}

// startBuild deploys the version 2 on a, and returns in the middle of its first build.
func (f *fleet) startBuild() *program {
	f.fill("a", 3000)
	for _, other := range []string{"b", "c"} {
		f.Link("a", other).Set(sim.Faults{Delay: sim.Uniform(20*time.Millisecond, 20*time.Millisecond)})
	}
	a := f.deploy("a", 2)
	for range 10_000 {
		time.Sleep(5 * time.Millisecond)
		for _, ix := range a.db.Stats().Indexes {
			if ix.Progress > 0 && !ix.Ready {
				return a
			}
		}
	}
	f.T().Fatal("no build has taken several steps")
	return nil
}

func TestLookupWaitsForTheBuild(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		a := f.startBuild()
		f.equal(countIn(f, a.byEmail.Local()), 3000)
		var n int
		f.must(a.db.Atomically(f.ctx, func(tx *table.Tx) error {
			n, _ = a.byTenant.In(tx).Count() // the function runs again although it ignores the error
			return nil
		}))
		f.equal(n, 3000)
	})
}

func TestBuildDoesNotDelayAStopWithoutMajority(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		a := f.startBuild()
		f.kill("b")
		f.kill("c")
		time.Sleep(20 * time.Second)
		start := time.Now()
		_ = a.node.Shutdown(f.ctx) // the node may report that no voter can take over
		require.Less(f.T(), time.Since(start), time.Second)
	})
}
