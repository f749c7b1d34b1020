package table_test

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/sim"
)

// statsOf returns the stats of the index of a node with some fields, or the zero value.
func (f *fleet) statsOf(node string, fields ...string) table.IndexStats {
	for _, index := range f.on(node).db.Stats().Indexes {
		if slices.Equal(index.Fields, fields) {
			return index
		}
	}
	return table.IndexStats{}
}

// delayLinks makes each step of a build take some time.
func (f *fleet) delayLinks() {
	for _, from := range f.voters {
		for _, to := range f.voters {
			f.Link(from, to).Set(sim.Faults{Delay: sim.Uniform(20*time.Millisecond, 20*time.Millisecond)})
		}
	}
}

// eachMoment calls look every 10 ms for 15 s.
func eachMoment(look func()) {
	for range 1500 {
		look()
		time.Sleep(10 * time.Millisecond)
	}
}

func sumOfParts(s table.Stats) int64 {
	sum := s.RetryBytes
	for _, bytes := range s.TableBytes {
		sum += bytes
	}
	for _, index := range s.Indexes {
		sum += index.Bytes
	}
	return sum
}

func TestBytesOfTablesAndIndexesAddUp(t *testing.T) {
	withFleet(t, 1, table.Config{}, [3]int{1, 1, 1}, func(f *fleet) {
		t := f.T()
		f.fill("c", 1500)
		f.must(f.on("c").accounts.Put(f.ctx, "twin", account{Email: "1@example.com"}))
		_, err := f.on("c").db.RetryStore("api").Claim(f.ctx, "key", []byte("claim"), time.Hour)
		f.must(err)
		before := f.on("c").db.Stats()
		require.NotZero(t, before.RetryBytes)
		f.delayLinks()
		for _, deploy := range []struct {
			node             string
			version, indexes int
		}{{"a", 2, 2}, {"b", 3, 3}, {"a", 1, 2}, {"b", 1, 0}} {
			f.deploy(deploy.node, deploy.version)
			eachMoment(func() {
				for _, node := range f.voters {
					stats := f.on(node).db.Stats()
					require.Equal(t, stats.Bytes, sumOfParts(stats))
				}
			})
			require.Len(t, f.on("c").db.Stats().Indexes, deploy.indexes)
		}
		require.Equal(t, before, f.on("c").db.Stats())
	})
}

func TestStatsFollowABuildOnANodeThatDoesNotDeclareTheIndex(t *testing.T) {
	withFleet(t, 1, table.Config{}, [3]int{1, 1, 1}, func(f *fleet) {
		t := f.T()
		f.fill("c", 3000)
		f.must(f.on("c").accounts.Put(f.ctx, "twin", account{Email: "1@example.com"}))
		f.delayLinks()
		f.deploy("a", 2)
		var progress []float64
		eachMoment(func() {
			index := f.statsOf("c", "email")
			require.Equal(t, index.Ready, index.Progress == 1)
			progress = append(progress, index.Progress)
		})
		require.True(t, slices.IsSorted(progress))
		require.Greater(t, len(slices.Compact(progress)), 3)

		got := f.statsOf("c", "email")
		require.Len(t, got.ID, 16)
		require.Greater(t, got.Bytes, int64(3000*128))
		want := table.IndexStats{
			ID: got.ID, Name: `unique index of "accounts" by (email)`, Table: "accounts", Fields: []string{"email"}, Unique: true,
			ClaimedBy: []string{"a"}, Bytes: got.Bytes, Ready: true, Progress: 1, Duplicates: 1,
		}
		require.Equal(t, want, got)
		want.Declared = true
		require.Equal(t, want, f.statsOf("a", "email"))
	})
}

func TestStatsNameTheMemberThatIsDownAndKeepsAnIndex(t *testing.T) {
	withFleet(t, 1, table.Config{}, [3]int{2, 2, 2}, func(f *fleet) {
		time.Sleep(5 * time.Second)
		require.Equal(f.T(), []string{"a", "b", "c"}, f.statsOf("a", "email").ClaimedBy)
		f.deploy("a", 1)
		f.deploy("b", 1)
		time.Sleep(15 * time.Second)
		f.kill("c")
		time.Sleep(time.Minute)
		require.Equal(f.T(), []string{"c"}, f.statsOf("a", "email").ClaimedBy)
	})
}

// The DB has room for the first of two indexes.
func TestStatsGiveAnObstacleOnlyToItsIndex(t *testing.T) {
	withFleet(t, 1, table.Config{MaxBytes: 520_000}, [3]int{1, 1, 1}, func(f *fleet) {
		t := f.T()
		f.fill("c", 1000)
		f.delayLinks()
		f.deploy("a", 2)
		eachMoment(func() { require.NoError(t, f.statsOf("a", "email").Obstacle) })
		require.True(t, f.statsOf("a", "email").Ready)
		blocked := f.statsOf("a", "Tenant", "Created")
		require.ErrorIs(t, blocked.Obstacle, table.ErrFull)

		unknown := table.IndexStats{ID: blocked.ID, Name: "index " + blocked.ID, ClaimedBy: []string{"a"}, Bytes: blocked.Bytes}
		require.Equal(t, unknown, f.statsOf("c"), "the others know only the claim")
	})
}

func TestStatsTakeALostMajorityForNoObstacle(t *testing.T) {
	withFleet(t, 1, table.Config{}, [3]int{1, 1, 1}, func(f *fleet) {
		t := f.T()
		f.fill("c", 3000)
		f.delayLinks()
		f.deploy("a", 2)
		for f.statsOf("a", "email").Progress == 0 {
			f.must(f.ctx.Err())
			time.Sleep(10 * time.Millisecond)
		}
		f.kill("b")
		f.kill("c")
		eachMoment(func() { require.NoError(t, f.statsOf("a", "email").Obstacle) })
		require.False(t, f.statsOf("a", "email").Ready)
	})
}

// An alert waits for minutes, and would begin again after each gap.
func TestStatsKeepAnObstacleBetweenTheTries(t *testing.T) {
	withFleet(t, 1, table.Config{}, [3]int{1, 1, 1}, func(f *fleet) {
		f.kill("c")
		f.deploy("a", 2)
		time.Sleep(20 * time.Second)
		eachMoment(func() { require.ErrorContains(f.T(), f.statsOf("a", "email").Obstacle, `"c"`) })
		f.start(f.Restart("c", nil), 1, f.voters, nil)
		time.Sleep(20 * time.Second)
		require.NoError(f.T(), f.statsOf("a", "email").Obstacle)
	})
}
