//go:build unix

package shop

import (
	"errors"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestShopTakesOrdersAgainAfterAFailover(t *testing.T) {
	t.Parallel()
	pgtest.RunTogether(t, map[string]func(*testing.T){
		"frozen primary":  func(t *testing.T) { testFailover(t, (*pgtest.Pair).FreezePrimary) },
		"demoted primary": func(t *testing.T) { testFailover(t, (*pgtest.Pair).DemotePrimary) },
	})
}

// Each customer asks once, so the background job has to finish the orders that got no answer.
func testFailover(t *testing.T, failover pgtest.Failover) {
	pair := pgtest.StartPair(t)
	readme := filepath.Join(example, "README.md")
	url := pair.URL + pgtest.Advised(t, readme, "connect_timeout") + pgtest.Advised(t, readme, "target_session_attrs")
	s := startShopAt(t, pair.Primary(), url, 2, &provider{})
	pair.RequireRecovery(t, failover, 20*time.Second, func(customer int) error {
		if !s.ask(customer, customer) {
			return errors.New("the order has no final answer")
		}
		return nil
	})
	s.db = pair.Primary()
	s.checkBooks()
}

func TestHealthCheckPassesWithoutTheDatabase(t *testing.T) {
	t.Parallel()
	s := startShop(t, 1, &provider{})
	s.db.Crash(t)
	resp, err := client.Get("http://" + s.replicas[0].Load().address + "/healthz")
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
}
