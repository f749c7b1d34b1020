//go:build !at_e629415 && !at_0300146 && !at_4d618e6 && !at_8e4f8b9 && !at_c58def4 && !at_32999bc && !at_37953a1 && !at_44fffac && !at_83bee2e && !at_bb2b764 && !at_5fc21cc && !at_c6c0048 && !at_b975c7d && !at_291634a && !at_cf13e07 && !at_b7a57d9 && !at_474f0b2 && !at_1a522a3

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func init() {
	kinds["raft/table"] = kind{func() { withTable(fillTable) }, func() { withTable(func(*raft.Node, *table.DB) {}) }}
}

type tableOrder struct {
	Item    string
	Created time.Time
}

// withTable starts a node, calls change, and prints all rows.
func withTable(change func(*raft.Node, *table.DB)) {
	db, log := table.New(table.Config{}), openWAL("a")
	node := must(raft.Start(raft.Config{Transport: must(network.Join("a")), Storage: log, StateMachine: db.StateMachine(), Voters: []string{"a"}}))
	change(node, db)
	for row, err := range table.Of[tableOrder](db, "orders").Scan(ctx, "", "") {
		fmt.Println(must(row, err))
	}
	for row, err := range table.Of[[]byte](db, "bytes").Scan(ctx, "", "") {
		fmt.Printf("%q %q %s\n", must(row, err).Key, row.Value, row.Revision)
	}
	for e, err := range table.Of[tableOrder](db, "orders").Watch(ctx, "", string(load("cursor"))) {
		fmt.Println(must(e, err))
		break
	}
	fmt.Printf("%s\n", must(db.RetryStore("keys").Claim(ctx, "snapshot", []byte("another claim"), time.Hour)))
	check(errors.Join(node.Close(), log.Close()))
}

// fillTable leaves half of its rows in a snapshot, and half in the log.
func fillTable(node *raft.Node, db *table.DB) {
	orders, raw := table.Of[tableOrder](db, "orders").WithTTL(24*time.Hour), table.Of[[]byte](db, "bytes")
	fill := func(key string) {
		check(raw.Put(ctx, "deleted", nil))
		check(db.Atomically(ctx, func(tx *table.Tx) error {
			_, err := raw.In(tx).Count("")
			order := tableOrder{"pear", time.Date(2027, 1, 5, 12, 0, 0, 0, time.UTC)}
			return errors.Join(err, orders.In(tx).Put(key, order), raw.In(tx).Put(key+"\xff", []byte{0, 0xff}), raw.In(tx).Delete("deleted"))
		}))
		must(db.RetryStore("keys").Claim(ctx, key, []byte("claim"), time.Hour))
	}
	fill("snapshot")
	check(node.Snapshot(ctx))
	for e, err := range orders.Watch(ctx, "", "") {
		save("cursor", []byte(must(e, err).Cursor))
		break
	}
	fill("log")
}
