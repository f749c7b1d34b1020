package main

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/transport/mem"
)

type user struct {
	Email string `json:"email"`
}

// A usersNode has the table users with a unique index, which came after ann and bob had got the same address.
type usersNode struct {
	db      *table.DB
	byEmail table.Index[user, string]
	handler http.Handler
}

func startUsers(t *testing.T, config table.Config) usersNode {
	old, handler := startDB(t, nil)
	for key, email := range map[string]string{"ann": "secret@example.com", "bob": "secret@example.com", "eve": "eve@example.com"} {
		require.NoError(t, table.Of[user](old, "users").Put(t.Context(), key, user{email}))
	}
	backup := serve(t, handler).run(exitOK, "", "backup", "-")

	db := table.New(config)
	byEmail := table.Unique(table.Of[user](db, "users"), func(u *user) *string { return &u.Email })
	node := must(raft.Start(raft.Config{
		Transport: join(t, mem.NewNetwork(), "a"), Storage: raft.NewMemoryStorage(), StateMachine: db.StateMachine(), Voters: []string{"a"},
		Backup: strings.NewReader(backup), Heartbeat: 10 * time.Millisecond, Election: 50 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	}))
	t.Cleanup(func() { _ = node.Close() })
	return usersNode{db, byEmail, newHandler(admin.Raft("state", node), admin.Tables("db", db))}
}

func TestTableShowsAnIndexAndItsDuplicatesButNoValue(t *testing.T) {
	s := serve(t, startUsers(t, table.Config{}).handler)
	s.run(exitOK, "", "ready", "-wait", "1m")
	const index = `Indexes db: \d+ B in all\.\n.*\n *users +email \(unique\) +ready +\d+ B +1 +a\n`
	shown := s.run(exitOK, index, "table", "list")
	shown += s.run(exitOK, `"table":"users","fields":\["email"\],"unique":true,"state":"ready","progress":1,"bytes":\d+,"duplicates":1,"claimedBy":\["a"\]`, "table", "list", "-json")
	shown += s.run(exitNo, `unique index of "users" by \(email\) has 1 value in more than one row(?s:.*)`+index, "status")
	shown += s.run(exitNo, `"kind":"index_duplicates"`, "status", "-json")
	require.NotContains(t, shown, "secret")
}

func TestTableDeleteMovesTheEntriesOfAnIndex(t *testing.T) {
	node := startUsers(t, table.Config{})
	s := serve(t, node.handler)
	s.run(exitOK, "", "ready", "-wait", "1m")
	s.run(exitOK, "Deleted", "table", "delete", "users", "ann", "-yes")
	require.Equal(t, "bob", must(node.byEmail.Is("secret@example.com").Get(t.Context())).Key)
	s.run(exitOK, `ready +\d+ B +0 +a`, "status")
	s.run(exitOK, "Deleted", "table", "delete", "users", "bob", "-yes")
	require.Zero(t, must(node.byEmail.Is("secret@example.com").Count(t.Context())))
}

func TestTableCommandsReachNoRowOfAnIndex(t *testing.T) {
	s := serve(t, startUsers(t, table.Config{}).handler)
	s.run(exitOK, "", "ready", "-wait", "1m")
	s.run(exitOK, `"tables":\[\{"name":"users","rows":3,"bytes":\d+\}\]`, "table", "list", "-json")
	s.run(exitOK, "3 rows", "table", "list", "users")
	require.Equal(t, 3, strings.Count(s.run(exitOK, "", "table", "export", "users", "-"), "\n"))
	for _, name := range []string{"", "\x00", "c"} { // what a careless reader makes of the key of a claim
		s.run(exitFailed, "has no rows", "table", "list", name)
		s.run(exitFailed, "not found", "table", "delete", name, "a", "-yes")
	}
}

// Deleting rows is a cure, so it must not wait for the index.
func TestTableDeleteMakesRoomForABlockedIndex(t *testing.T) {
	node := startUsers(t, table.Config{MaxBytes: 1200})
	s := serve(t, node.handler)
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	_, err := node.byEmail.Count(ctx)
	require.ErrorIs(t, err, table.ErrFull)
	s.run(exitNo, "MaxBytes", "ready")
	s.run(exitOK, `users +email \(unique\) +blocked \(0%\)`, "table", "list")
	for _, key := range []string{"ann", "bob"} {
		s.run(exitOK, fmt.Sprintf("Deleted %q", key), "table", "delete", "users", key, "-yes")
	}
	s.run(exitOK, "", "ready", "-wait", "1m")
}
