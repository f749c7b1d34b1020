package admin_test

import (
	"iter"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/ring"
	"github.com/parley-go/parley/transport/mem"
)

const privateKey = "session-42"

// A damagedStorage has one record, which cannot be read.
type damagedStorage struct{ quorum.Storage }

func (damagedStorage) Get(string) (quorum.Record, error) { return quorum.Record{}, quorum.ErrCorrupt }

func (damagedStorage) Scan() iter.Seq2[quorum.Entry, error] {
	return func(yield func(quorum.Entry, error) bool) { yield(quorum.Entry{Key: privateKey}, quorum.ErrCorrupt) }
}

func TestDamageShowsNoKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, members := mem.NewNetwork(), must(ring.New(ring.Config{}, ring.Node{Name: "a"}, ring.Node{Name: "b"}, ring.Node{Name: "c"}))
		start := func(name string) *quorum.Store {
			return closed(t, must(quorum.Start(quorum.Config{Transport: join(t, network, name), Ring: members, Storage: damagedStorage{quorum.NewMemory()}})))
		}
		a := start("a")
		start("b")
		start("c")
		time.Sleep(5 * time.Second)
		require.ErrorContains(t, a.Status().Err, privateKey)
		h := newClient(t, admin.Quorum("carts", a, nil))
		require.Contains(t, h.problems(), "error carts: the storage has damaged data")
		require.Contains(t, h.status().Quorum[0].Members[1].Failure, "damaged data")
		for _, path := range []string{adminapi.PathStatus, adminapi.PathReady, adminapi.PathCanStop} {
			require.NotContains(t, h.get(path).Body.String(), privateKey)
		}
	})
}
