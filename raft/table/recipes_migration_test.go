package table_test

import (
	"context"
	"fmt"
	"math"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/table"
)

// This file has the code of "Migrate all rows" in docs/tables.md.

type Price struct {
	Euros float64 // the old program knows only this field
	Cents int64
}

func addCents(ctx context.Context, prices table.Table[Price]) error {
	return prices.Rewrite(ctx, "", func(_ *table.Tx, row *table.Row[Price]) error {
		row.Value.Cents = int64(math.Round(100 * row.Value.Euros))
		return nil
	})
}

type oldPrice struct{ Euros float64 }

const pricedItems = 600 // with their long keys, three transactions of Rewrite

// A priceList is a cluster whose prices the old program has written.
type priceList struct {
	*cluster
	cents [pricedItems]int64 // the right prices
}

func withPriceList(t *testing.T, f func(l *priceList)) {
	withCluster(t, table.Config{}, func(c *cluster) {
		l := &priceList{cluster: c}
		require.NoError(c.t, c.dbs["a"].Atomically(c.ctx, func(tx *table.Tx) error {
			for item := range l.cents {
				l.cents[item] = int64(item + 1)
				_ = l.oldPrices("a").In(tx).Put(keyOfItem(item), oldPrice{float64(item+1) / 100}) // a refusal fails the transaction
			}
			return nil
		}))
		f(l)
	})
}

func keyOfItem(item int) string { return fmt.Sprintf("%01000d", item) }

func (l *priceList) prices(node string) table.Table[Price] {
	return table.Of[Price](l.dbs[node], "prices")
}

func (l *priceList) oldPrices(node string) table.Table[oldPrice] {
	return table.Of[oldPrice](l.dbs[node], "prices")
}

func (l *priceList) setInOldProgram(node string, item int, cents int64) {
	l.cents[item] = cents
	_, err := l.oldPrices(node).Update(l.ctx, keyOfItem(item), func(p *oldPrice, _ bool) error {
		p.Euros = float64(cents) / 100
		return nil
	})
	require.NoError(l.t, err)
}

func (l *priceList) setInNewProgram(node string, item int, cents int64) {
	l.cents[item] = cents
	require.NoError(l.t, l.prices(node).Put(l.ctx, keyOfItem(item), Price{float64(cents) / 100, cents}))
}

// migratedRows counts the rows whose Cents are right. It requires that the old program reads all prices right.
func (l *priceList) migratedRows(node string) (count int) {
	oldRows, err := collect(l.oldPrices(node).Scan(l.ctx, "", ""))
	require.NoError(l.t, err)
	rows, err := collect(l.prices(node).Scan(l.ctx, "", ""))
	require.NoError(l.t, err)
	require.Len(l.t, rows, pricedItems)
	for item, cents := range l.cents {
		require.Equal(l.t, float64(cents)/100, oldRows[item].Value.Euros)
		if rows[item].Value.Cents == cents {
			count++
		}
	}
	return count
}

func TestRecipeFinishesAMigrationAfterACrash(t *testing.T) {
	withPriceList(t, func(l *priceList) {
		leader, follower, _ := l.roles()
		var migration sync.WaitGroup
		migration.Go(func() { assert.Error(l.t, addCents(l.ctx, l.prices(leader))) })
		for e, err := range l.prices(leader).Watch(l.ctx, keyOfItem(0), "") {
			require.NoError(l.t, err)
			if len(e.Changes) > 0 {
				break
			}
		}
		l.Crash(leader)
		_ = l.nodes[leader].Close()
		migration.Wait()
		done := l.migratedRows(follower)
		require.Positive(l.t, done)
		require.Less(l.t, done, pricedItems)

		require.NoError(l.t, addCents(l.ctx, l.prices(follower)))
		require.Equal(l.t, pricedItems, l.migratedRows(follower))
		cursor := l.first(follower, "", "").Cursor
		require.NoError(l.t, addCents(l.ctx, l.prices(follower)))
		require.Equal(l.t, cursor, l.first(follower, "", "").Cursor, "a further call writes nothing")
	})
}

func TestRecipeMigratesOnTwoNodesBesideAWriter(t *testing.T) {
	withPriceList(t, func(l *priceList) {
		var migrations sync.WaitGroup
		for _, node := range []string{"a", "b"} {
			migrations.Go(func() { assert.NoError(l.t, addCents(l.ctx, l.prices(node))) })
		}
		for i := range 30 {
			l.setInNewProgram("c", i*131%pricedItems, 9999)
		}
		migrations.Wait()
		require.Equal(l.t, pricedItems, l.migratedRows("c"))
	})
}

func TestRecipeMigratesAgainAfterARollbackAndARestore(t *testing.T) {
	withPriceList(t, func(l *priceList) {
		backup := l.backUp("a")
		pricesInBackup := l.cents
		l.setInNewProgram("a", 0, 1999) // in the rollout, both programs write
		l.setInOldProgram("b", 0, 2999)
		require.NoError(l.t, addCents(l.ctx, l.prices("a")))
		require.Equal(l.t, pricedItems, l.migratedRows("c"))

		l.setInOldProgram("b", 1, 3999) // after the rollback
		require.Equal(l.t, pricedItems-1, l.migratedRows("c"))
		require.NoError(l.t, addCents(l.ctx, l.prices("a")))
		require.Equal(l.t, pricedItems, l.migratedRows("c"))

		l.restartAll(backup)
		l.cents = pricesInBackup
		require.Zero(l.t, l.migratedRows("c"))
		require.NoError(l.t, addCents(l.ctx, l.prices("a")))
		require.Equal(l.t, pricedItems, l.migratedRows("c"))
	})
}
