package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/examples/internal/pgserver"
	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/retry"
)

func TestMain(m *testing.M) {
	if process.IsChild() {
		main()
	}
	stop, err := pgserver.Ensure()
	if errors.Is(err, pgserver.ErrNotInstalled) && os.Getenv("CI") == "" {
		os.Exit(m.Run())
	} else if err != nil {
		log.Fatal(err)
	}
	m.Run()
	if err := stop(); err != nil {
		log.Fatal(err)
	}
}

func needPostgres(t *testing.T) {
	if os.Getenv("PARLEY_POSTGRES") == "" {
		t.Skip(pgserver.ErrNotInstalled)
	}
}

// A fixture is a shop without background jobs, a provider, and 20 items of product 1.
type fixture struct {
	*shop
	t    *testing.T
	fake *fakeProvider
}

func newFixture(t *testing.T) *fixture {
	needPostgres(t)
	fake, err := startFakeProvider("127.0.0.1:0")
	require.NoError(t, err)
	t.Cleanup(fake.close)
	schema, db, err := createSchema(t.Context())
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, dropSchema(db, schema)) })
	s, err := newShop(db, fake.url)
	require.NoError(t, err)
	f := &fixture{s, t, fake}
	f.exec("INSERT INTO products VALUES (1, 1000, 20)")
	return f
}

func (f *fixture) exec(statements string) {
	_, err := f.db.Exec(f.t.Context(), statements)
	assert.NoError(f.t, err)
}

func (f *fixture) count(rows string) (n int) {
	assert.NoError(f.t, f.db.QueryRow(f.t.Context(), "SELECT count(*) FROM "+rows).Scan(&n))
	return n
}

// step runs one step of a background job.
func (f *fixture) step(job func(context.Context) (bool, error)) (found bool) {
	found, err := job(f.t.Context())
	require.NoError(f.t, err)
	return found
}

func newRequest(key int, body string) *http.Request {
	r := httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader(body))
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	r.Header.Set("X-User-Id", "ann")
	r.Header.Set(retry.KeyHeader, fmt.Sprint(key))
	return r
}

func (f *fixture) send(r *http.Request) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	f.handleOrder(w, r)
	return w
}

// order asks again after 503, as a customer does.
func (f *fixture) order(key int, card string) (status int) {
	for range 6 {
		status = f.send(newRequest(key, "product=1&card="+card)).Code
		if status != http.StatusServiceUnavailable {
			break
		}
	}
	return status
}

// readmeSQL returns the block of SQL in the README that has a word.
func readmeSQL(t *testing.T, word string) string {
	page, err := os.ReadFile("README.md")
	require.NoError(t, err)
	block := regexp.MustCompile("```sql\\s([^`]*" + word + "[^`]*)```").FindSubmatch(page)
	require.NotNil(t, block)
	return string(block[1])
}

func TestStartNamesWhatIsMissing(t *testing.T) {
	f := newFixture(t)
	for _, address := range []string{"", "localhost:8081", "ftp://localhost", "http://"} {
		_, err := newShop(f.db, address)
		assert.ErrorContains(t, err, "-provider", address)
	}
	f.exec("DROP TABLE outbox")
	assert.ErrorContains(t, serve(t.Context(), f.db, "127.0.0.1:0", f.fake.url), "schema.sql")
}
