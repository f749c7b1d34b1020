//go:build unix

package postgres

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/lib/pq"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/extremes"
	"github.com/parley-go/parley/retry/postgres"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestExtremes(t *testing.T) {
	t.Parallel()
	url := pgtest.Start(t).URL
	pgtest.Exec(t, url, postgres.Schema)
	connector, err := pq.NewConnector(url)
	require.NoError(t, err)
	extremes.Subject[postgres.Config]{
		Accepts: func(config postgres.Config) bool {
			store, err := postgres.New(connector, config)
			return err == nil && store.Close() == nil
		},
		Work: func(t *testing.T, config postgres.Config) (saved int) {
			store, err := postgres.New(connector, config)
			require.NoError(t, err)
			defer store.Close()
			for range 3 {
				key, claim := rand.Text(), []byte("claim")
				current, err := store.Claim(t.Context(), key, claim, time.Hour)
				require.NoError(t, err)
				require.Nil(t, current)
				replaced, err := store.Replace(t.Context(), key, claim, []byte("response"), time.Hour)
				require.NoError(t, err)
				require.True(t, replaced)
				saved++
			}
			return saved
		},
	}.Try(t)
}
