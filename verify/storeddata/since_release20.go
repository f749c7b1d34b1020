//go:build !at_e629415 && !at_0300146 && !at_4d618e6 && !at_8e4f8b9 && !at_c58def4 && !at_32999bc && !at_37953a1 && !at_44fffac && !at_83bee2e && !at_bb2b764 && !at_5fc21cc && !at_c6c0048 && !at_b975c7d && !at_291634a && !at_cf13e07 && !at_b7a57d9 && !at_474f0b2 && !at_1a522a3 && !at_73db2e1

package main

import (
	"errors"
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
)

func init() {
	kinds["raft/table-indexes"] = kind{writeIndexes, readIndexes}
}

// An indexedUser has a field of each kind that an index can have.
type indexedUser struct {
	Email   string `json:"email,omitzero"`
	Admin   bool
	Balance int64
	Score   *float64
	Joined  time.Time
	Home    struct{ Address netip.Addr }
}

// An indexedDB is a node whose program declares three indexes.
type indexedDB struct {
	node     *raft.Node
	db       *table.DB
	users    table.Table[indexedUser]
	byEmail  table.Index[indexedUser, string]
	byNumber table.Index3[indexedUser, bool, int64, *float64]
	byHome   table.Index2[indexedUser, netip.Addr, time.Time]
}

func withIndexes(use func(indexedDB)) {
	var x indexedDB
	x.db = table.New(table.Config{})
	x.users = table.Of[indexedUser](x.db, "users")
	x.byEmail = table.Unique(x.users, func(u *indexedUser) *string { return &u.Email })
	x.byNumber = table.By3(x.users, func(u *indexedUser) (*bool, *int64, **float64) { return &u.Admin, &u.Balance, &u.Score })
	x.byHome = table.By2(x.users, func(u *indexedUser) (*netip.Addr, *time.Time) { return &u.Home.Address, &u.Joined })

	log := openWAL("a")
	link := must(network.Join("a"))
	x.node = must(raft.Start(raft.Config{Transport: link, Storage: log, StateMachine: x.db.StateMachine(), Voters: []string{"a"}}))
	use(x)
	check(errors.Join(x.node.Close(), log.Close()))
}

// writeIndexes leaves half of its rows in a snapshot, and half in the log.
func writeIndexes() {
	withIndexes(func(x indexedDB) {
		x.fill("snapshot")
		x.awaitBuilds()
		check(x.node.Snapshot(ctx))
		x.fill("log")
		for row, err := range x.byNumber.Scan(ctx, "") {
			save("cursor", []byte(must(row, err).Cursor))
			break
		}
		x.show()
	})
}

func readIndexes() { withIndexes(indexedDB.show) }

func (x indexedDB) awaitBuilds() {
	must(x.byEmail.Count(ctx))
	must(x.byNumber.Count(ctx))
	must(x.byHome.Count(ctx))
}

func (x indexedDB) fill(key string) {
	score := -0.5
	joined := time.Date(2027, 1, 9, 12, 0, 0, 5, time.FixedZone("", 3600))
	user := indexedUser{Email: key + "@example.com", Admin: true, Balance: math.MinInt64, Score: &score, Joined: joined}
	user.Home.Address = netip.MustParseAddr("192.0.2.1")
	check(x.users.Put(ctx, key, indexedUser{Email: "replaced"}))
	check(x.users.Put(ctx, key, user))
	check(x.users.Put(ctx, key+"-empty", indexedUser{}))
	check(x.users.Put(ctx, key+"-deleted", indexedUser{Email: "deleted"}))
	check(x.users.Delete(ctx, key+"-deleted"))
}

// show also prints the cursors, which would differ if the same declaration meant another index.
func (x indexedDB) show() {
	showRange(x.byEmail.Range, "")
	showRange(x.byEmail.Is("log@example.com"), "")
	showRange(x.byNumber.Range, string(load("cursor")))
	showRange(x.byNumber.Is(true).Is(math.MinInt64).Reverse(), "")
	noon := time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC)
	showRange(x.byHome.Is(netip.MustParseAddr("192.0.2.1")).Before(noon).Range, "")

	err := x.users.Put(ctx, "another", indexedUser{Email: "snapshot@example.com"})
	fmt.Println("a duplicate is refused:", errors.Is(err, table.ErrDuplicate))
	fmt.Println("bytes", x.db.Stats().Bytes)
}

func showRange(r table.Range[indexedUser], after string) {
	for row, err := range r.Scan(ctx, after) {
		check(err)
		fmt.Println(row.Key, row.Value.Email, row.Revision, row.Cursor)
	}
	fmt.Println("count", must(r.Count(ctx)))
}
