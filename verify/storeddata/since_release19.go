//go:build !at_e629415 && !at_0300146 && !at_4d618e6 && !at_8e4f8b9 && !at_c58def4 && !at_32999bc && !at_37953a1 && !at_44fffac && !at_83bee2e && !at_bb2b764 && !at_5fc21cc && !at_c6c0048 && !at_b975c7d && !at_291634a && !at_cf13e07 && !at_b7a57d9 && !at_474f0b2 && !at_1a522a3

package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/retry"
)

func init() {
	kinds["raft/table"] = kind{func() { withTable(fillTable) }, func() { withTable(func(*raft.Node, *table.DB) {}) }}
	kinds["pubsub/tenants"] = kind{func() { check(fillTenants().Close()) }, readTenants}
	kinds["pubsub/tenants-backup"] = kind{writeTenantsBackup, readTenantsBackup}
}

type tableOrder struct {
	Item    string
	Created time.Time
}

// showOrder names each field, because a later release may give a Row more of them.
func showOrder(row table.Row[tableOrder]) {
	fmt.Println(row.Key, row.Value, row.Revision, row.Deleted)
}

// withTable starts a node, calls change, and prints all rows.
func withTable(change func(*raft.Node, *table.DB)) {
	db, log := table.New(table.Config{}), openWAL("a")
	node := must(raft.Start(raft.Config{Transport: must(network.Join("a")), Storage: log, StateMachine: db.StateMachine(), Voters: []string{"a"}}))
	change(node, db)
	for row, err := range table.Of[tableOrder](db, "orders").Scan(ctx, "", "") {
		showOrder(must(row, err))
	}
	for row, err := range table.Of[[]byte](db, "bytes").Scan(ctx, "", "") {
		fmt.Printf("%q %q %s\n", must(row, err).Key, row.Value, row.Revision)
	}
	for e, err := range table.Of[tableOrder](db, "orders").Watch(ctx, "", string(load("cursor"))) {
		check(err)
		fmt.Println(e.State, e.Cursor)
		for _, row := range e.Changes {
			showOrder(row)
		}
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

// consumeHooks runs a group with one handler, until that has got so many messages.
func consumeHooks(l *pubsub.Log, separator string, count int, handle func(pubsub.Message) error) {
	running, stop := context.WithCancel(ctx)
	defer stop()
	group := pubsub.Group{Name: "send", Concurrent: 1, TenantSeparator: separator, Backoff: retry.Constant(time.Hour), Grace: time.Minute}
	err := l.Consume(running, "hooks", group, func(_ context.Context, m pubsub.Message) error {
		if count--; count == 0 {
			stop()
		}
		return handle(m)
	})
	if !errors.Is(err, context.Canceled) {
		check(err)
	}
}

// fillTenants gives the separator to an existing group. It leaves messages in the lines of three tenants,
// a retry, a dead letter, a delayed message and an unread one.
func fillTenants() *pubsub.Log {
	l := openLog()
	must(l.Append(ctx, "hooks", "early::1", nil))
	consumeHooks(l, "", 1, func(pubsub.Message) error { return nil })
	must(l.Append(ctx, "hooks", "retried::1", nil))
	must(l.Append(ctx, "hooks", "dead::1", nil))
	must(l.Append(ctx, "hooks", "delayed::1", nil, pubsub.DeliverAt(time.Now().AddDate(1, 0, 0))))
	next := map[string][]uint64{}
	add := func(key string) {
		next[key] = append(next[key], uint64(must(l.Append(ctx, "hooks", key, []byte(key)))))
	}
	for i := range 30 {
		add(fmt.Sprint("large::", i%3))
	}
	for range 5 {
		add("small::1")
		add("\xff")
	}
	consumeHooks(l, "::", 8, func(m pubsub.Message) error {
		switch m.Key {
		case "retried::1":
			return errors.New("later")
		case "dead::1":
			return retry.Permanent(errors.New("gone"))
		}
		next[m.Key] = next[m.Key][1:]
		return nil
	})
	add("unread::1")
	showTenants(l)
	showNext(next, true)
	return l
}

func showTenants(l *pubsub.Log) {
	showLog(l)
	s := must(l.Status(ctx, "hooks", "send"))
	fmt.Println("delayed", s.Delayed, "hot tenant", s.HotTenant, s.HotTenantWaiting)
}

func showNext(offsets map[string][]uint64, smallPasses bool) {
	for _, key := range slices.Sorted(maps.Keys(offsets)) {
		fmt.Printf("delivered next: %q %v\n", key, offsets[key])
	}
	fmt.Println("the small tenant ends before the large one:", smallPasses)
}

func readTenants() {
	l := openLog()
	showTenants(l)
	s := must(l.Status(ctx, "hooks", "send"))
	next, last := map[string][]uint64{}, ""
	consumeHooks(l, "::", s.Waiting-s.Delayed, func(m pubsub.Message) error {
		next[m.Key], last = append(next[m.Key], uint64(m.Offset)), m.Key
		return nil
	})
	showNext(next, strings.HasPrefix(last, "large::"))
	check(l.Close())
}

func writeTenantsBackup() {
	l := fillTenants()
	var b bytes.Buffer
	check(errors.Join(l.Backup(ctx, &b), l.Close(), os.RemoveAll("log")))
	save("backup", b.Bytes())
}

func readTenantsBackup() {
	check(pubsub.RestoreLog(ctx, "log", bytes.NewReader(load("backup"))))
	readTenants()
}
