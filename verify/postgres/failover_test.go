//go:build unix

package postgres

import (
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry/postgres"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

const (
	packageComment = "../../retry/postgres/doc.go"
	page           = "../../docs/databases.md"
)

// advisedForAStore returns the parameters of the URL that a file gives after a heading.
func advisedForAStore(t *testing.T, file, heading string) string {
	return pgtest.AdvisedAfter(t, file, heading, "connect_timeout") + pgtest.AdvisedAfter(t, file, heading, "target_session_attrs")
}

func TestStoreServesAgainAfterAFailover(t *testing.T) {
	t.Parallel()
	writable := pgtest.Advised(t, packageComment, "target_session_attrs")
	pgtest.RunTogether(t, map[string]func(*testing.T){
		// The URL has no connect_timeout, and lib/pq would keep its connections:
		// see "Failover" in the comment of package retry/postgres.
		"frozen primary":    func(t *testing.T) { testFailover(t, (*pgtest.Pair).FreezePrimary, "", "pgx") },
		"demoted primary":   func(t *testing.T) { testFailover(t, (*pgtest.Pair).DemotePrimary, writable, drivers...) },
		"silent first host": testSilentFirstHost,
	})
}

// testFailover sends each request to one replica for each driver, which all have the default Lease.
func testFailover(t *testing.T, failover pgtest.Failover, parameters string, drivers ...string) {
	pair := pgtest.StartPair(t)
	pgtest.Exec(t, pair.URL, postgres.Schema)
	var s service
	var replicas []http.Handler
	for _, driver := range drivers {
		d := database{url: pair.URL + parameters, driver: driver}
		replicas = append(replicas, s.newReplica(t, d.openStore(t), 0))
	}
	var mu sync.Mutex
	responses := map[string]string{}
	pair.RequireRecovery(t, failover, 20*time.Second, func(number int) error {
		for i, replica := range replicas {
			key := fmt.Sprint(i, "-", number)
			response, err := postAndReplay(replica, key)
			if err != nil {
				return err
			}
			mu.Lock()
			responses[key] = response
			mu.Unlock()
		}
		return nil
	})

	runs := s.runs.Load()
	for key, response := range responses {
		assert.Equal(t, response, post(replicas[0], key), "key %s", key)
	}
	assert.Equal(t, runs, s.runs.Load(), "a handler has run again")
}

// postAndReplay uses both pools of the Store, because a replay needs a response that was saved.
func postAndReplay(replica http.Handler, key string) (string, error) {
	response := post(replica, key)
	if !strings.HasPrefix(response, "200 ") {
		return "", fmt.Errorf("the request got %q", response)
	}
	if replay := post(replica, key); replay != response {
		return "", fmt.Errorf("the request got %q, and its replay %q", response, replay)
	}
	return response, nil
}

func testSilentFirstHost(t *testing.T) {
	server := pgtest.Start(t)
	pgtest.RunTogether(t, map[string]func(*testing.T){
		"package comment": func(t *testing.T) { testBehindSilentHost(t, server, advisedForAStore(t, packageComment, "# Failover")) },
		"page":            func(t *testing.T) { testBehindSilentHost(t, server, advisedForAStore(t, page, "### By a Store")) },
	})
}

// A response is not enough. With too long a connect_timeout, the Store can claim keys but not save.
func testBehindSilentHost(t *testing.T, server *pgtest.Server, parameters string) {
	silent, err := net.Listen("tcp", "127.0.0.1:0") // only the kernel accepts its connections
	require.NoError(t, err)
	defer silent.Close()
	d := newDatabase(t, server, "pgx")
	bothHosts := fmt.Sprintf("port=%d,5432&host=127.0.0.1,", silent.Addr().(*net.TCPAddr).Port)
	require.Contains(t, d.url, "port=5432&host=")
	d.url = strings.Replace(d.url, "port=5432&host=", bothHosts, 1)
	d.url += parameters
	replica := new(service).newReplica(t, d.openStore(t), 0)
	for end := time.Now().Add(time.Minute); time.Now().Before(end); {
		if _, err = postAndReplay(replica, rand.Text()); err == nil {
			break
		}
	}
	require.NoError(t, err)
}
