package table_test

// These tests are about the calls that the package had before its indexes, on a table that has some.

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func firstIn[V any](tx *table.Tx, r table.Range[V]) (table.Row[V], error) {
	for row, err := range r.In(tx).Scan("") {
		return row, err
	}
	return table.Row[V]{}, table.ErrNotFound
}

func TestLookupWithAContextFailsTheTransaction(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		f.fill("a", 3)
		results := table.Of[int](a.db, "results")
		calls := []func(table.Range[account]){
			func(r table.Range[account]) { _, _ = r.Get(f.ctx) },
			func(r table.Range[account]) { _, _ = r.Count(f.ctx) },
			func(r table.Range[account]) { _, _ = collect(r.Scan(f.ctx, "")) },
		}
		for _, r := range []table.Range[account]{a.byEmail.Range, table.Keys(a.accounts, "").Range} {
			for _, call := range calls {
				callWithin := func(r table.Range[account], key string) error {
					return a.db.Atomically(f.ctx, func(tx *table.Tx) error {
						call(r)
						return results.In(tx).Put(key, 1)
					})
				}
				f.fails(callWithin(r, "refused"), raft.ErrDropped, "In(tx)")
				f.must(callWithin(r.Local(), "local"))
			}
		}
		f.equal(a.db.Stats().Rows["results"], 1)

		for row, err := range a.byEmail.Scan(f.ctx, "") { // this loop is no function of a transaction
			f.must(errors.Join(err, a.accounts.Delete(f.ctx, row.Key)))
		}
		f.equal(countIn(f, a.byEmail.Range), 0)
	})
}

func TestLocalLookupSeesTheWritesOfItsNode(t *testing.T) {
	withVersions(t, 2, 2, 2, func(f *fleet) {
		for i := range 12 {
			p, address := f.on(f.voters[i%3]), fmt.Sprint(i)
			f.must(p.accounts.Put(f.ctx, "k", account{Email: address}))
			f.equal(keysIn(f, p.byEmail.Is(address).Local()), "[k]")
			f.must(p.accounts.Delete(f.ctx, "k"))
			f.equal(countIn(f, p.byEmail.Local()), 0)
		}
		f.Partition([]string{"c"}, []string{"a", "b"})
		f.equal(countIn(f, f.on("c").byEmail.Local()), 0)
	})
}

func TestScanOfAnOwnWriteCanEndEarly(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		one := table.Keys(a.accounts, "").Is("k")
		for i, r := range []table.Range[account]{one, one.Reverse(), a.byEmail.Is("2")} {
			f.must(a.db.Atomically(f.ctx, func(tx *table.Tx) error {
				if err := a.accounts.In(tx).Put("k", account{Email: fmt.Sprint(i)}); err != nil {
					return err
				}
				row, err := firstIn(tx, r)
				f.equal(row.Value.Email, i)
				return err
			}))
		}
	})
}

// A Scan yields the rows as they were at its start, so the function gets the old note of a row that it has replaced.
func TestScanDependsOnARowThatItsLoopHasReplaced(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		f.must(a.accounts.Put(f.ctx, "1", account{Email: "1"}))
		f.must(a.accounts.Put(f.ctx, "2", account{Email: "2", Note: "old"}))
		var note string
		var once sync.Once
		f.must(a.db.Atomically(f.ctx, func(tx *table.Tx) error {
			for row, err := range a.byEmail.In(tx).Scan("") {
				note = row.Value.Note
				f.must(errors.Join(err, a.accounts.In(tx).Delete("2")))
			}
			once.Do(func() {
				beside(func() { f.must(f.on("b").accounts.Put(f.ctx, "2", account{Email: "2", Note: "new"})) })
			})
			return nil
		}))
		f.equal(note, "new")
	})
}

// The transaction has a turn from its conflict, and only its second run needs the index.
func TestTransactionThatWaitsForAnIndexHoldsUpNobody(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		f.kill("c")
		a := f.deploy("a", 2)
		counters := table.Of[int](a.db, "counters")
		var waiting sync.WaitGroup
		defer waiting.Wait()
		waiting.Go(func() {
			f.must(a.db.Atomically(f.ctx, func(tx *table.Tx) error {
				n, err := counters.In(tx).Update("n", increment)
				if n == 1 {
					beside(func() { f.must(counters.Put(f.ctx, "n", 10)) })
					return err
				}
				return errors.Join(err, a.accounts.In(tx).Put("k", account{}))
			}))
		})
		time.Sleep(20 * time.Second)
		n, err := counters.Update(f.within(5*time.Second), "n", increment)
		f.equal(err, nil)
		f.equal(n, 11)
		f.start(f.Restart("c", nil), 1, f.voters, nil)
	})
}

func TestRewriteKeepsTheIndexes(t *testing.T) {
	const n = 1500 // several transactions
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		f.fill("a", n)
		f.must(a.accounts.WithTTL(time.Minute).Put(f.ctx, "guest", account{Tenant: "t1", Email: "guest"}))
		f.must(a.accounts.Rewrite(f.ctx, "", func(tx *table.Tx, row *table.Row[account]) error {
			owner, err := a.byEmail.Is(row.Value.Email).In(tx).Get()
			f.equal(owner.Key, row.Key)
			row.Deleted = row.Value.Tenant == "t0"
			row.Value.Tenant = strings.ToUpper(row.Value.Tenant)
			row.Value.Email = strings.ToUpper(row.Value.Email)
			return err
		}))
		f.equal(countIn(f, a.byTenant.Is("T1").Range), n/10+1)
		f.equal(countIn(f, a.byTenant.From("t").Range), 0)
		f.equal(keysIn(f, a.byEmail.Is("GUEST")), "[guest]")

		before := keysIn(f, a.byEmail.Range)
		err := f.on("b").accounts.Rewrite(f.ctx, "", func(_ *table.Tx, row *table.Row[account]) error {
			row.Value.Email = "same"
			return nil
		})
		f.fails(err, table.ErrDuplicate, "")
		f.equal(keysIn(f, a.byEmail.Range), before)

		time.Sleep(70 * time.Second)
		f.equal(countIn(f, a.byEmail.Is("GUEST")), 0)
	})
}

func TestRewriteRunsBesideABuild(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		a := f.startBuild()
		var writers sync.WaitGroup
		for name, prefix := range map[string]string{"a": "0000", "b": "00"} {
			writers.Go(func() {
				f.must(f.on(name).accounts.Rewrite(f.ctx, prefix, func(_ *table.Tx, row *table.Row[account]) error {
					row.Value.Email = "new" + row.Key
					return nil
				}))
			})
		}
		writers.Wait()
		f.equal(countIn(f, a.byEmail.From("new").Range), 3000)
		f.equal(countIn(f, a.byEmail.Range), 3000)
	})
}

func TestNoTableOrWatchReachesTheRowsOfAnIndex(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		f.fill("a", 10)
		cursor := ""
		for e, err := range f.on("b").accounts.Watch(f.ctx, "", "") {
			f.must(err)
			cursor = e.Cursor
			break
		}
		a := f.deploy("a", 2)
		countIn(f, a.byTenant.Range)
		f.must(a.accounts.Put(f.ctx, "new", account{Email: "x"}))
		for e, err := range f.on("b").accounts.Watch(f.ctx, "", cursor) {
			f.must(err)
			require.Len(f.T(), e.Changes, 1)
			break
		}

		before := f.lastChange("a")
		for _, name := range []string{"", "\x00", "\x81", "\x81\x00", "\x00c", strings.Repeat("\xff", 127), strings.Repeat("\x00", 129)} {
			rows := table.Of[[]byte](a.db, name)
			f.equal(countIn(f, table.Keys(rows, "").Range), 0)
			f.must(errors.Join(rows.Delete(f.ctx, "ca"), rows.Delete(f.ctx, "\x81\x00ca")))
		}
		f.equal(f.lastChange("a"), before)
	})
}

func TestIdempotencyKeysAreInNoIndex(t *testing.T) {
	withVersions(t, 2, 1, 1, func(f *fleet) {
		a := f.on("a")
		f.must(a.accounts.Put(f.ctx, "1", account{Email: "x"}))
		_, err := a.db.RetryStore("accounts").Claim(f.ctx, "2", []byte(`{"email":"x"}`), time.Minute)
		f.must(err)
		f.equal(keysIn(f, a.byEmail.Range), "[1]")
	})
}

func TestCursorPagesATableToo(t *testing.T) {
	withVersions(t, 1, 1, 1, func(f *fleet) {
		f.fill("a", 3)
		rows, err := collect(f.on("a").accounts.Scan(f.ctx, "", ""))
		f.must(err)
		rest, err := collect(f.on("b").accounts.Scan(f.ctx, "", rows[0].Cursor))
		f.must(err)
		require.Equal(f.T(), rows[1:], rest)
	})
}

// Each Table[V] would then make the compiler instantiate all methods of those types, also in a program without an index.
func TestNoMethodOfATableMentionsARange(t *testing.T) {
	for _, of := range []reflect.Type{reflect.TypeFor[*table.Table[int]](), reflect.TypeFor[*table.TxTable[int]]()} {
		for i := range of.NumMethod() {
			require.NotRegexp(t, `table\.(Index\d?|Range|TxRange)\[`, of.Method(i).Type.String())
		}
	}
}

// Each worker takes the oldest job that is due, so the end of its span differs in each run.
func TestWorkersTakeEachJobOfAnIndexOnce(t *testing.T) {
	const workers, jobsEach = 6, 5
	withVersions(t, 2, 2, 2, func(f *fleet) {
		for i := range workers * jobsEach {
			f.must(f.on("a").accounts.Put(f.ctx, fmt.Sprint(i), account{Tenant: "jobs", Created: time.Now().UTC()}))
		}
		var taken sync.Map
		var running sync.WaitGroup
		for i := range workers {
			p := f.on(f.voters[i%3])
			running.Go(func() {
				for done := 0; done < jobsEach && f.ctx.Err() == nil; {
					var job table.Row[account]
					err := p.db.Atomically(f.ctx, func(tx *table.Tx) (err error) {
						job, err = firstIn(tx, p.byTenant.Is("jobs").Before(time.Now()).Range)
						return errors.Join(err, p.accounts.In(tx).Delete(job.Key))
					})
					if errors.Is(err, raft.ErrDropped) { // it has lost too often
						continue
					}
					f.equal(err, nil)
					_, twice := taken.LoadOrStore(job.Key, true)
					f.equal(twice, false)
					done++
				}
			})
		}
		running.Wait()
		f.equal(countIn(f, f.on("a").byTenant.Range), 0)
	})
}
