package table_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func deleteEach[V any](_ *table.Tx, row *table.Row[V]) error {
	row.Deleted = true
	return nil
}

// fillRows writes rows through a table of node 1. Their keys are the prefix and a number of four digits.
func fillRows[V any](g *group, t table.Table[V], prefix string, rows int, value V) {
	const batch = 1000
	for first := 0; first < rows; first += batch {
		g.must(g.dbs[1].Atomically(g.ctx, func(tx *table.Tx) error {
			for i := first; i < min(first+batch, rows); i++ {
				g.must(t.In(tx).Put(fmt.Sprintf("%s%04d", prefix, i), value))
			}
			return nil
		}))
	}
}

func TestRewriteDeletesMoreThanOneTransactionCan(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		prefix := strings.Repeat("p", 1000)
		fillRows(g, g.ints(1), prefix, 2500, 1)
		g.must(g.ints(0).Put(g.ctx, "a", 1))
		g.must(g.ints(0).Put(g.ctx, "z", 1))
		before := g.nodes[0].Status().Last
		g.must(g.ints(1).Rewrite(g.ctx, prefix, deleteEach))
		g.want(g.content(), "a=1 z=1")
		require.InDelta(g.T(), 11, g.nodes[0].Status().Last-before, 1, "entries for 2.7 MiB of rows")
		g.must(g.ints(1).Rewrite(g.ctx, prefix, func(*table.Tx, *table.Row[int]) error { return errors.New("a row is left") }))
	})
}

func TestRewriteKeepsTTLsAndUnknownFields(t *testing.T) {
	type oldLogin struct{ Version int }
	type newLogin struct {
		Version int
		Banned  bool
	}
	// At the age of 0, no tick has started the TTL. At 45 s, the last tick is 5 s ago.
	for _, age := range []time.Duration{0, 45 * time.Second} {
		t.Run(age.String(), func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				logins := table.Of[newLogin](g.dbs[0], "logins")
				g.must(logins.WithTTL(time.Hour).Put(g.ctx, "long", newLogin{1, true}))
				g.must(logins.Put(g.ctx, "permanent", newLogin{1, true}))
				g.must(logins.WithTTL(time.Minute).Put(g.ctx, "short", newLogin{1, true}))
				end := time.Now().Add(time.Minute)
				time.Sleep(age)
				old := table.Of[oldLogin](g.dbs[1], "logins").WithTTL(time.Second)
				g.must(old.Rewrite(g.ctx, "", func(_ *table.Tx, row *table.Row[oldLogin]) error {
					row.Value.Version = 2
					return nil
				}))

				time.Sleep(time.Until(end) - 10*time.Millisecond)
				row, err := logins.Get(g.ctx, "short")
				g.must(err)
				g.want(row.Value, newLogin{2, true})
				time.Sleep(400 * time.Millisecond)
				g.want(page(logins.Scan(g.ctx, "", ""), 9), "[long permanent]")
			})
		})
	}
}

func TestFunctionOfRewriteSetsAndEndsTTLs(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		permanent := g.ints(0).WithoutTTL()
		expiring := g.ints(0).WithTTL(time.Minute)
		g.must(expiring.Put(g.ctx, "ends", 1))
		g.must(permanent.Put(g.ctx, "gets", 1))
		putThrough := func(target table.Table[int]) func(*table.Tx, *table.Row[int]) error {
			return func(tx *table.Tx, row *table.Row[int]) error {
				return target.In(tx).Put(row.Key, 2)
			}
		}
		err := permanent.Rewrite(g.ctx, "ends", func(*table.Tx, *table.Row[int]) error { return nil })
		require.ErrorContains(t, err, "Put it through WithoutTTL().In(tx)")

		g.must(permanent.WithTTL(time.Hour).Rewrite(g.ctx, "ends", func(*table.Tx, *table.Row[int]) error { return nil }))

		g.must(permanent.Rewrite(g.ctx, "ends", putThrough(permanent)))
		g.must(g.ints(0).Rewrite(g.ctx, "gets", putThrough(expiring)))
		g.want(g.content(), "ends=2 gets=2")
		time.Sleep(61 * time.Second)
		g.want(g.content(), "ends=2")
	})
}

func TestRewriteRefusesARowThatIsChangedInBothWays(t *testing.T) {
	writes := map[string]struct {
		write func(table.TxTable[int]) error
		want  string
	}{
		"Put":    {func(ints table.TxTable[int]) error { return ints.Put("k", 5) }, "k=5"},
		"Delete": {func(ints table.TxTable[int]) error { return ints.Delete("k") }, ""},
	}
	for name, c := range writes {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{}, func(g *group) {
				ints := g.ints(0)
				g.must(ints.Put(g.ctx, "k", 1))
				writeAfter := func(change func(*table.Row[int])) error {
					return ints.Rewrite(g.ctx, "", func(tx *table.Tx, row *table.Row[int]) error {
						change(row)
						return c.write(ints.In(tx))
					})
				}
				err := writeAfter(func(row *table.Row[int]) { row.Value++ })
				require.ErrorContains(t, err, "one change would be lost")
				err = writeAfter(func(row *table.Row[int]) { row.Deleted = true })
				require.ErrorContains(t, err, "one change would be lost")
				g.want(g.content(), "k=1")

				g.must(writeAfter(func(*table.Row[int]) {}))
				g.want(g.content(), c.want)
			})
		})
	}
}

// Each node migrates at its start, and is interrupted again and again. Meanwhile, users change the rows.
func TestRewriteCanBeRepeatedBesideWriters(t *testing.T) {
	type account struct {
		InCents         bool
		Balance, Visits int
	}
	toCents := func(_ *table.Tx, row *table.Row[account]) error {
		if !row.Value.InCents {
			row.Value.InCents = true
			row.Value.Balance *= 100
		}
		return nil
	}
	visit := func(a *account, _ bool) error { a.Visits++; return nil }
	withGroup(t, table.Config{}, func(g *group) {
		accounts := func(node int) table.Table[account] { return table.Of[account](g.dbs[node], "accounts") }
		prefix := strings.Repeat("p", 1000)
		fillRows(g, accounts(1), prefix, 600, account{Balance: 3})
		var all sync.WaitGroup
		for node := range 3 {
			all.Go(func() {
				for limit := time.Millisecond; limit < 20*time.Millisecond; limit += 6 * time.Millisecond {
					ctx, cancel := context.WithTimeout(g.ctx, limit)
					_ = accounts(node).Rewrite(ctx, "", toCents)
					cancel()
				}
				g.want(accounts(node).Rewrite(g.ctx, "", toCents), nil)
			})
			all.Go(func() {
				for i := range 10 {
					_, err := accounts(node).Update(g.ctx, fmt.Sprintf("%s%04d", prefix, i*60), visit)
					g.want(err, nil)
				}
			})
		}
		all.Wait()
		rows, err := collect(accounts(0).Scan(g.ctx, "", ""))
		g.must(err)
		visits := 0
		for _, row := range rows {
			require.Equal(g.T(), 300, row.Value.Balance)
			visits += row.Value.Visits
		}
		g.want(len(rows), 600)
		g.want(visits, 30)

		before := g.nodes[0].Status().Last
		g.must(accounts(0).Rewrite(g.ctx, "", toCents))
		require.Equal(g.T(), before, g.nodes[0].Status().Last, "a repeat writes nothing")
	})
}

func TestRewriteKeepsAWriteThatOvertakesIt(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(g.ints(1).Put(g.ctx, "a", 1))
		hasRead := make(chan struct{})
		hasWritten := make(chan struct{})
		go func() {
			defer close(hasWritten)
			<-hasRead
			g.want(g.ints(2).Put(g.ctx, "a", 2), nil)
		}()
		letWrite := sync.OnceFunc(func() { close(hasRead) })
		g.must(g.ints(1).Rewrite(g.ctx, "", func(_ *table.Tx, row *table.Row[int]) error {
			letWrite()
			<-hasWritten
			row.Value *= 100
			return nil
		}))
		row, err := g.ints(1).Get(g.ctx, "a")
		g.must(err)
		g.want(row.Value, 200)
	})
}

// The function writes far more than its rows have. One call that returns nil commits it once for each row.
func TestRewriteSplitsWhatIsTooLarge(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		fillRows(g, g.ints(1), "", 9, 1)
		archive := table.Of[[]byte](g.dbs[1], "archive")
		g.must(g.ints(1).Rewrite(g.ctx, "", func(tx *table.Tx, row *table.Row[int]) error {
			row.Value++
			return archive.In(tx).Put(row.Key, make([]byte, 300<<10))
		}))
		g.want(strings.Count(g.content(), "=2"), 9)
		g.want(g.dbs[1].Stats().Rows["archive"], 9)
	})
}

// One transaction would take 3 s, and lose to the writer each time.
func TestRewriteWithASlowFunctionGetsPastAWriter(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		fillRows(g, g.ints(1), "", 100, 1)
		ctx, cancel := context.WithCancel(g.ctx)
		var writer sync.WaitGroup
		defer writer.Wait()
		defer cancel()
		writer.Go(func() {
			for g.ints(0).Put(ctx, "0099", 1) == nil {
				time.Sleep(100 * time.Millisecond)
			}
		})
		began := time.Now()
		g.must(g.ints(1).Rewrite(g.ctx, "", func(_ *table.Tx, row *table.Row[int]) error {
			time.Sleep(30 * time.Millisecond)
			row.Deleted = true
			return nil
		}))
		require.Less(g.T(), time.Since(began), 4*time.Second)
		require.LessOrEqual(g.T(), g.dbs[1].Stats().Rows["ints"], 1)
	})
}

func TestRewriteSeesWhatItsFunctionHasWritten(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		ints := g.ints(1)
		fillRows(g, ints, "", 3, 1)
		g.must(ints.Rewrite(g.ctx, "", func(tx *table.Tx, row *table.Row[int]) error {
			row.Value *= 10
			if row.Key == "0000" {
				return errors.Join(ints.In(tx).Delete("0001"), ints.In(tx).Put("0002", 2))
			}
			return nil
		}))
		g.want(g.content(), "0000=10 0002=20")
	})
}

func TestRewriteStopsAtAnError(t *testing.T) {
	errOwn := errors.New("the function refuses")
	for name, test := range map[string]struct {
		change func(row *table.Row[string]) error
		want   string
	}{
		"of the function":       {func(*table.Row[string]) error { return errOwn }, errOwn.Error()},
		"that matches a retry":  {func(*table.Row[string]) error { return raft.ErrDropped }, raft.ErrDropped.Error()},
		"a new key":             {func(row *table.Row[string]) error { row.Key += "x"; return nil }, "changed a key"},
		"a value that is lossy": {func(row *table.Row[string]) error { row.Value = "\xff"; return nil }, `table "texts"`},
		"a full DB":             {func(row *table.Row[string]) error { row.Value = strings.Repeat("v", 2000); return nil }, "table: full"},
	} {
		t.Run(name, func(t *testing.T) {
			withGroup(t, table.Config{MaxBytes: 2000}, func(g *group) {
				texts := table.Of[string](g.dbs[1], "texts")
				fillRows(g, texts, "", 5, "old")
				g.wantError(texts.Rewrite(g.ctx, "", func(_ *table.Tx, row *table.Row[string]) error {
					if row.Key == "0003" {
						return test.change(row)
					}
					row.Value = "new"
					return nil
				}), test.want)
				rows, err := collect(texts.Scan(g.ctx, "", "0002"))
				g.must(err)
				require.Len(g.T(), rows, 2)
				g.want(rows[0].Value+" "+rows[1].Value, "old old")
			})
		})
	}
}

func TestRewriteNeedsBytesForARowThatItCannotDecode(t *testing.T) {
	withGroup(t, table.Config{}, func(g *group) {
		g.must(table.Of[string](g.dbs[0], "ints").Put(g.ctx, "k", "text"))
		g.wantError(g.ints(0).Rewrite(g.ctx, "", deleteEach), `the value of "k"`)
		g.must(table.Of[[]byte](g.dbs[0], "ints").Rewrite(g.ctx, "", deleteEach))
		g.want(g.content(), "")
	})
}
