//go:build unix

package databases

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

// A fixture is a new schema with the tables of the page, and three accounts of 1,000 each.
type fixture struct {
	database
	server *pgtest.Server
	proxy  *pgtest.Proxy // between the pool and the server
	url    string        // without the proxy
}

var accounts = []string{"alice", "bob", "carol"}

func newFixture(t *testing.T, server *pgtest.Server) fixture {
	url := server.NewSchema(t)
	createTables(t, url)
	proxy := server.StartProxy(t, url)
	return fixture{connect(t, proxy.URL), server, proxy, url}
}

func createTables(t *testing.T, url string) {
	pgtest.Exec(t, url, readFile(t, "schema.sql"))
	pgtest.Exec(t, url, `INSERT INTO accounts SELECT unnest($1::text[]), 1000`, accounts)
}

func connect(t *testing.T, url string) database { return connectAtMost(t, url, 8) }

func connectAtMost(t *testing.T, url string, conns int) database {
	pool, err := pgxpool.New(t.Context(), fmt.Sprint(url, "&pool_max_conns=", conns))
	require.NoError(t, err)
	t.Cleanup(pool.Close)
	guard, err := breaker.New(breaker.Config{})
	require.NoError(t, err)
	return database{pool, guard}
}

// runOnOneServer gives each test its own fixture.
func runOnOneServer(t *testing.T, tests map[string]func(*testing.T, fixture)) {
	t.Parallel()
	server := pgtest.Start(t)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) { test(t, newFixture(t, server)) })
	}
}

// debited returns how much has left the accounts.
func (f fixture) debited(t *testing.T) int {
	return pgtest.Value[int](t, f.url, `SELECT sum(1000 - balance)::int FROM accounts`)
}

// endingBeforeAnswer returns a context that ends when the server has run a statement with this
// tag, and the client still waits for the answer.
func (f fixture) endingBeforeAnswer(t *testing.T, tag string) context.Context {
	f.proxy.WithholdAnswer(tag)
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		defer cancel()
		assert.Eventually(t, func() bool { return !f.proxy.FaultPending() }, time.Minute, time.Millisecond)
	}()
	return ctx
}

func readFile(t *testing.T, path string) string {
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	return string(content)
}
