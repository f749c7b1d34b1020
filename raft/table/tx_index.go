package table

// A transaction sees its own writes in the indexes too. It moves their entries only when a lookup needs them.

import (
	"slices"
	"strings"
)

// readIndex is read for a span of entries. The commit also depends on the definition, which a drop changes.
func (tx *Tx) readIndex(db *DB, ix *index, s span) (*tree, error) {
	if err := tx.dependOn(db, only(ix.definitionKey())); err != nil {
		return nil, err
	}
	if err := tx.dependOn(db, s); err != nil {
		return nil, err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.ended {
		return nil, errEnded
	}
	if !tx.indexed.isReady(ix) {
		tx.unready = ix
		return nil, notBuiltError(ix)
	}
	for _, r := range tx.unindexed {
		tx.indexed.reindex(r)
		tx.indexed.edit(allShared, *r)
	}
	tx.unindexed = nil
	return tx.indexed.rows, nil
}

// giveFound is give for a row that an entry has led to. The entry does not change with the other fields, so the
// row is a read of its own, unless the transaction has made it. Tx.read would not do: a Scan yields the
// rows as they were at its start, also if its loop has written their keys since.
func (tx *Tx) giveFound(r row) error {
	if tx.readOnly {
		return nil
	}
	if err := tx.give(r.key); err != nil {
		return err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	isOwnWrite := r.revision == revision{id: tx.id}
	if !tx.ended && !isOwnWrite {
		s := only(strings.Clone(r.key))
		set(&tx.reads, s, tx.reads[s]+1)
	}
	return nil
}

// changesUniqueValue reports whether the last write changes the entry of its row in a unique index. It compares
// with the view of the transaction, so that must have made no lookup.
func (tx *Tx) changesUniqueValue() bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if len(tx.unindexed) == 0 {
		return false
	}
	last := tx.unindexed[len(tx.unindexed)-1]
	return slices.ContainsFunc(tx.indexed.movesOf(last), func(m move) bool { return m.index.unique })
}
