package table_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/table"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// docs/sizing.md gives the MaxBytes for a day of 50 idempotency keys a second. Those must stay below the warning.
func TestRoomForADayOfIdempotencyKeys(t *testing.T) {
	const keysOfADay, warningPercent, sample = 50 * 24 * 60 * 60, 80, 20
	for _, c := range []struct {
		name        string
		newStore    func(*testing.T, *table.DB) (store func(key string))
		roomPercent int64 // of MaxBytes, that the keys may take
		bytesOfAKey int64
		maxBytes    int64
	}{
		{"in the transaction", storeAsOrders, 100, 180, 1 << 30},
		{"RetryStore", storeAsResponses, 50, 450, 5 << 30},
	} {
		t.Run(c.name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t := w.T()
				db := table.New(table.Config{})
				node, err := raft.Start(raft.Config{
					Transport: w.Join("a"), Storage: raft.NewMemoryStorage(), Voters: []string{"a"}, Logger: quiet, StateMachine: db.StateMachine(),
				})
				require.NoError(t, err)
				defer node.Close()
				require.NoError(t, node.Ready(t.Context()))

				store := c.newStore(t, db)
				for i := range sample {
					store(fmt.Sprintf("%036d", i)) // as long as a UUID
				}
				w.Wait()
				each := db.Stats().Bytes / sample
				t.Logf("a key counts %d bytes", each)
				require.InEpsilon(t, c.bytesOfAKey, each, 0.05)
				require.Less(t, each*keysOfADay, c.maxBytes*c.roomPercent/100*warningPercent/100)
			})
		})
	}
}

// storeAsOrders writes the row of the transaction in docs/tables.md.
func storeAsOrders(t *testing.T, db *table.DB) func(key string) {
	orders := table.Of[string](db, "orders").WithTTL(24 * time.Hour)
	return func(key string) { require.NoError(t, orders.Put(t.Context(), key, "pear")) }
}

// storeAsResponses sends requests whose responses have 100 bytes.
func storeAsResponses(t *testing.T, db *table.DB) func(key string) {
	user := func(*http.Request) string { return "customer-04567" }
	keys, err := retry.NewDeduplicator(retry.DeduplicateConfig{Store: db.RetryStore("keys"), Scope: user})
	require.NoError(t, err)
	handler := keys.Middleware(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, strings.Repeat("1", 100))
	}))
	return func(key string) {
		request := httptest.NewRequest(http.MethodPost, "/orders", strings.NewReader("{}"))
		request.Header.Set("Idempotency-Key", key)
		response := httptest.NewRecorder()
		handler.ServeHTTP(response, request)
		require.Equal(t, http.StatusOK, response.Code)
	}
}
