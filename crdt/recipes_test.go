package crdt_test

import (
	"maps"
	"slices"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/crdt"
)

// These tests take the recipes of the package comment and the Examples through faults.

func loadInto[S crdt.State[S]](t *testing.T, state S, saved []byte) S {
	t.Helper()
	require.NoError(t, state.UnmarshalBinary(saved))
	return state
}

// A lockedRow is a row of a database. It counts its commits in the same transaction.
type lockedRow struct {
	mu      sync.Mutex
	state   []byte
	commits int
}

// serve runs six requests on each of two servers. Every third request crashes before its commit.
func (r *lockedRow) serve(change func(saved []byte) ([]byte, error)) {
	var servers sync.WaitGroup
	for range 2 {
		servers.Go(func() {
			for i := range 6 {
				r.mu.Lock()
				if changed, err := change(r.state); err == nil && i%3 != 0 {
					r.state = changed
					r.commits++
				}
				r.mu.Unlock()
			}
		})
	}
	servers.Wait()
}

func (r *lockedRow) backup() *lockedRow { return &lockedRow{state: r.state, commits: r.commits} }

func TestSeatsInALockedRowAreSoldOnce(t *testing.T) {
	seats := crdt.NewBoundedCounter("database")
	seats.Add(10)
	row := &lockedRow{state: encode(t, seats)}
	row.serve(sellSeat)
	for _, row := range []*lockedRow{row, row.backup()} {
		require.EqualValues(t, 10-row.commits, loadInto(t, new(crdt.BoundedCounter), row.state).Value())
		row.serve(sellSeat)
		require.Equal(t, 10, row.commits)
	}

	saved := encode(t, seats)
	for range 2 {
		changed, err := sellSeat(saved)
		require.NoError(t, err)
		seats.Merge(loadInto(t, new(crdt.BoundedCounter), changed))
	}
	require.EqualValues(t, 9, seats.Value(), "with a merge in place of the lock, two sales take one seat")
}

func TestReleaseWithAnotherNameSellsNoSeatAndLosesNone(t *testing.T) {
	seats := crdt.NewBoundedCounter("database")
	seats.Add(10)
	row := &lockedRow{state: encode(t, seats)}
	row.serve(sellSeat)
	old := loadInto(t, crdt.NewBoundedCounter("web-1"), row.state)
	_, err := old.Take(1)
	require.Error(t, err)
	row.state = encode(t, old)
	row.serve(sellSeat)
	require.Equal(t, 10, row.commits)
}

func TestKeyOfTheRowAsIDCountsEachCommitWithoutGrowing(t *testing.T) {
	countAs := func(name string) func([]byte) ([]byte, error) {
		return func(saved []byte) ([]byte, error) {
			err := update(&saved, crdt.NewGCounter(name), func(views *crdt.GCounter) { views.Add(1) })
			return saved, err
		}
	}
	withKey := countAs(crdt.Incarnation("pages", 42))
	row := &lockedRow{}
	row.serve(withKey)
	row.serve(countAs("web-1")) // an older release, during the rollout
	size := len(row.state)
	for _, row := range []*lockedRow{row, row.backup()} {
		row.serve(withKey)
		require.EqualValues(t, 24, loadInto(t, new(crdt.GCounter), row.state).Value())
		require.Len(t, row.state, size)
	}
}

func TestCartWithAReplicaOutsideItsDatabaseNeedsTheNameOfTheServer(t *testing.T) {
	addWithKey := func(saved []byte, item string) ([]byte, error) {
		err := update(&saved, crdt.NewORSet[string](crdt.Incarnation("carts", 42)), func(cart *crdt.ORSet[string]) { cart.Add(item) })
		return saved, err
	}
	for name, fault := range map[string]func(backup []byte) []byte{
		"restored":      func(backup []byte) []byte { return backup },
		"created again": func([]byte) []byte { return nil },
	} {
		t.Run(name, func(t *testing.T) {
			onPhone := func(change func([]byte, string) ([]byte, error)) []string {
				phone := crdt.NewORSet[string]("phone")
				add := func(row []byte, item string) []byte {
					row, err := change(row, item)
					require.NoError(t, err)
					phone.Merge(loadInto(t, new(crdt.ORSet[string]), row))
					return row
				}
				backup := add(nil, "milk")
				add(backup, "bread")
				add(fault(backup), "tea")
				return slices.Sorted(phone.All())
			}
			require.Equal(t, []string{"bread", "milk", "tea"}, onPhone(addToCart))
			require.NotContains(t, onPhone(addWithKey), "tea")
		})
	}
}

// The replica b is down during the cleanup, and returns with an older state.
func TestCleanupKeepsTheReplicasThatMayReturn(t *testing.T) {
	for name, tt := range map[string]struct {
		mayReturn map[string]bool
		right     bool
	}{
		"all that may return": {map[string]bool{"a": true, "b": true}, true},
		"only those that run": {map[string]bool{"a": true}, false},
	} {
		keep := func(replica string) bool { return tt.mayReturn[replica] }
		isGone := func(replica string) bool { return !tt.mayReturn[replica] }
		t.Run("set/"+name, func(t *testing.T) {
			a, b := crdt.NewORSet[string]("a"), crdt.NewORSet[string]("b")
			a.Merge(crdt.NewORSet[string]("retired").Add("tea"))
			a.Remove("tea")
			b.Merge(a)
			a.Merge(b.Add("milk"))
			disk := encode(t, b)
			a.Remove("milk")
			require.Positive(t, a.Prune(keep))

			b = loadInto(t, crdt.NewORSet[string]("b"), disk)
			b.Prune(keep)
			a.Merge(b)
			require.Equal(t, tt.right, a.Len() == 0, "the cart is %v", a)
		})
		t.Run("counter/"+name, func(t *testing.T) {
			a, b := crdt.NewGCounter("a"), crdt.NewGCounter("b")
			a.Add(100)
			a.Merge(crdt.NewGCounter("retired-1").Add(100))
			a.Merge(crdt.NewGCounter("retired-2").Add(100))
			a.Merge(b.Add(100))
			b.Merge(a)
			b.Add(1) // is saved, but not sent
			diskOfA, diskOfB := encode(t, a), encode(t, b)

			sent := a.Combine(isGone)
			a = loadInto(t, crdt.NewGCounter("a"), diskOfA) // a crashes before it saves, and combines again
			a.Combine(isGone)
			b = loadInto(t, crdt.NewGCounter("b"), diskOfB)
			b.Merge(sent)
			b.Merge(a)
			require.Positive(t, a.Prune(keep)) // only now, when every replica has the result of Combine
			b.Prune(keep)
			a.Merge(b)
			require.Equal(t, tt.right, a.Value() == 401, "the count is %v", a)
		})
	}
}

func TestCompactionBringsNoElementBack(t *testing.T) {
	a, b, c := crdt.NewRWSet[string]("a"), crdt.NewRWSet[string]("b"), crdt.NewRWSet[string]("c")
	exchange := func(after string) {
		for _, pair := range [][2]*crdt.RWSet[string]{{a, b}, {a, c}, {b, a}, {c, a}} {
			pair[0].Merge(pair[1])
			require.Equal(t, []string{"ben"}, slices.Collect(pair[0].All()), after)
		}
	}
	a.Add("ann")
	a.Add("ben")
	c.Merge(a)
	backup := encode(t, c)
	a.Remove("ann")
	b.Merge(a)
	require.Zero(t, compactWith(a, b, c), "c has missed the removal")
	late := c.Add("ann")
	exchange("a concurrent Add")

	disk := encode(t, a)
	sentByA, sentByB := loadInto(t, new(crdt.RWSet[string]), disk), loadInto(t, new(crdt.RWSet[string]), encode(t, b))
	require.Equal(t, 1, compactWith(a, sentByB, c))
	require.Equal(t, 1, compactWith(b, sentByA, c))
	exchange("two compactions at once")
	a = loadInto(t, crdt.NewRWSet[string]("a"), disk)
	exchange("a crash before the compacted state was saved")
	b.Merge(late)
	exchange("a late delta")
	c = loadInto(t, crdt.NewRWSet[string]("c"), backup)
	exchange("a restore")
}

func TestFieldIsAddedInTwoRollouts(t *testing.T) {
	type before struct{ Name string }
	type after struct{ Name, City string }
	var row []byte
	oldRelease := func(id int, user before) error {
		return update(&row, crdt.NewLWWMap[int, before]("web-1"), func(m *crdt.LWWMap[int, before]) { m.Set(1, id, user) })
	}
	newRelease := func(id int, user after) error {
		return update(&row, crdt.NewLWWMap[int, after]("web-2"), func(m *crdt.LWWMap[int, after]) { m.Set(1, id, user) })
	}
	require.NoError(t, oldRelease(1, before{"Ann"}))
	backup := row
	require.NoError(t, newRelease(2, after{Name: "Ben"}), "the first rollout adds the field")
	require.NoError(t, oldRelease(3, before{"Cem"}))
	require.NoError(t, newRelease(4, after{"Dan", "Oslo"}), "the second rollout sets it")
	require.NoError(t, newRelease(5, after{Name: "Eva"}))
	require.ErrorIs(t, oldRelease(6, before{"Fay"}), crdt.ErrUnsupported, "a rollback past the first one")

	restored := loadInto(t, crdt.NewLWWMap[int, after]("web-3"), backup)
	restored.Merge(loadInto(t, new(crdt.LWWMap[int, after]), row))
	want := map[int]after{1: {Name: "Ann"}, 2: {Name: "Ben"}, 3: {Name: "Cem"}, 4: {"Dan", "Oslo"}, 5: {Name: "Eva"}}
	require.Equal(t, want, maps.Collect(restored.All()))
}
