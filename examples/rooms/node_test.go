package main

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/sim"
)

const takeoverTime = lease.DefaultTTL + 2*time.Second

var fourNodes = []string{"a", "b", "c", "d"}

// With a healthy database, a rollout may fail at most 0.5% of the requests.
func TestRollout(t *testing.T) {
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		r := runFleet(t, seed, intact, fourNodes, (*fleet).rollOut)
		require.Zero(t, r.violations)
		require.LessOrEqual(t, r.failed, r.requests/200)
	})
}

func TestFromThreeNodesToThirtyAndBack(t *testing.T) {
	var names []string
	for i := range 30 {
		names = append(names, fmt.Sprint("node-", i))
	}
	sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
		r := runFleet(t, seed, intact, names[:3], func(f *fleet) {
			f.start(names[3:]...)
			time.Sleep(time.Second)
			shares := map[string]int{}
			for id := range shardCount {
				for _, name := range f.ownersOf(id) {
					shares[name]++
				}
			}
			require.Len(f.T(), shares, len(names))
			f.stop(names[:27]...)
		})
		require.Zero(t, r.violations)
		require.LessOrEqual(t, r.failed, r.requests/200)
	})
}

// An outage of all rooms fails 50 requests a second.
func TestFaults(t *testing.T) {
	for _, c := range []struct {
		name      string
		maxFailed int
		event     func(*fleet)
	}{
		{"some saves are slow in a rollout", 15, func(f *fleet) {
			f.saveTime.Store(int64(4 * time.Second))
			f.rollOut()
		}},
		{"the database is down for a moment", 60, func(f *fleet) {
			f.down.Store(true)
			time.AfterFunc(time.Second, func() { f.down.Store(false) })
			f.stop("b")
			time.Sleep(3 * time.Second)
		}},
		{"shards leave and return", 20, func(f *fleet) {
			f.saveTime.Store(int64(2 * time.Second))
			for _, name := range []string{"e", "f", "g"} {
				f.start(name)
				f.stop(name)
			}
		}},
		{"another node cannot reach the voter", 40, func(f *fleet) {
			f.balancer.drain("b")
			f.Cut("b", "voter")
			time.Sleep(takeoverTime)
		}},
		{"the node of the clients cannot reach the voter", 40, func(f *fleet) {
			for _, name := range fourNodes[1:] {
				f.balancer.drain(name)
			}
			f.Cut("a", "voter")
			time.Sleep(takeoverTime)
		}},
		{"the voter is away for 20 s", 700, func(f *fleet) {
			f.Partition([]string{"voter"}, fourNodes)
			time.Sleep(20 * time.Second)
			f.Heal()
			time.Sleep(5 * time.Second)
		}},
		{"one node crashes", 150, crashOneNode},
		{"all other nodes crash", 400, func(f *fleet) {
			f.crash("b", "c", "d")
			time.Sleep(takeoverTime)
		}},
		{"saves commit without an answer", 55, func(f *fleet) {
			f.loseAnswers.Store(true)
			time.Sleep(time.Second)
			f.loseAnswers.Store(false)
			time.Sleep(3 * time.Second)
		}},
		{"failed saves arrive after newer ones", 55, delayCommits},
	} {
		t.Run(c.name, func(t *testing.T) {
			sim.Seeds(t, 1, func(t *testing.T, seed uint64) {
				r := runFleet(t, seed, intact, fourNodes, c.event)
				require.Zero(t, r.violations)
				require.LessOrEqual(t, r.failed, c.maxFailed)
			})
		})
	}
}

func crashOneNode(f *fleet) {
	f.crash("b")
	time.Sleep(takeoverTime)
}

// delayCommits ends with a move, so that new owners load what the late saves have left.
func delayCommits(f *fleet) {
	f.commitDelay.Store(int64(5 * time.Second))
	time.Sleep(time.Second)
	f.commitDelay.Store(0)
	time.Sleep(4500 * time.Millisecond)
	f.stop("b", "c")
}

func TestChecksFindLostUpdates(t *testing.T) {
	t.Run("without fencing", func(t *testing.T) {
		require.Positive(t, runFleet(t, 1, withoutFencing, fourNodes, delayCommits).lost)
	})
	t.Run("without saving", func(t *testing.T) {
		require.Positive(t, runFleet(t, 1, withoutSaving, fourNodes, crashOneNode).lost)
	})
}

func TestLateLoadLeavesTheShardOfALaterLease(t *testing.T) {
	n := &node{}
	db := &standInDatabase{}
	old := mustLoad(t, db, 1)
	old.giveUp(lease.ErrLost)
	current := mustLoad(t, db, 2)
	n.publish(current)
	n.publish(old)
	n.unpublish(old)
	require.Same(t, current, n.loaded(current.id))
}

func TestInvalidNamesAreRefused(t *testing.T) {
	longest := strings.Repeat("é", maxNameBytes/2)
	require.NoError(t, request{Room: longest}.check())
	for name, text := range map[string]string{"empty": "", "too long": longest + "x", "not UTF-8": "\xff", "NUL": "a\x00"} {
		t.Run(name, func(t *testing.T) {
			_, err := new(node).do(t.Context(), request{Room: text})
			require.ErrorIs(t, err, errInvalid)
		})
	}
}

func TestOwnerRefusesFieldsOfANewerVersion(t *testing.T) {
	type newerRequest struct {
		Room   string
		Visit  bool   `json:",omitzero"`
		Rename string `json:",omitzero"`
	}
	withVoter(t, 1, func(f *fleet) {
		t := f.T()
		f.db = &standInDatabase{}
		f.start("old")
		time.Sleep(3 * time.Second)
		newer := f.Join("newer")
		_, err := callJSON[room](t.Context(), newer, "old", service, newerRequest{Room: "lobby", Visit: true, Rename: "hall"})
		require.ErrorIs(t, err, errInvalid)
		got, err := callJSON[room](t.Context(), newer, "old", service, newerRequest{Room: "lobby", Visit: true})
		require.NoError(t, err)
		require.Equal(t, 1, got.Visits)
	})
}

func TestNodeIsReadyWhileItHasItsLease(t *testing.T) {
	withVoter(t, 1, func(f *fleet) {
		t := f.T()
		f.db = &standInDatabase{}
		f.start("a")
		time.Sleep(3 * time.Second)
		require.NoError(t, f.nodes[0].checkReady(t.Context()))
		f.Cut("a", "voter")
		time.Sleep(lease.DefaultTTL)
		require.Error(t, f.nodes[0].checkReady(t.Context()))
		f.Heal()
		time.Sleep(5 * time.Second)
		require.NoError(t, f.nodes[0].checkReady(t.Context()))
	})
}

func intact(db database) database         { return db }
func withoutFencing(db database) database { return unfencedDatabase{db} }
func withoutSaving(db database) database  { return discardingDatabase{db} }

type unfencedDatabase struct{ database }

func (db unfencedDatabase) load(ctx context.Context, id int, _ lease.Token) (map[string]room, error) {
	return db.database.load(ctx, id, 1)
}

func (db unfencedDatabase) save(ctx context.Context, id int, _ lease.Token, changed map[string]room) error {
	return db.database.save(ctx, id, 1, changed)
}

type discardingDatabase struct{ database }

func (db discardingDatabase) save(ctx context.Context, id int, token lease.Token, _ map[string]room) error {
	return db.database.save(ctx, id, token, nil)
}
