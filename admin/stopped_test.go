package admin_test

import (
	"context"
	"crypto/ed25519"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// A breakableStorage fails once it is broken.
type breakableStorage struct {
	*raft.MemoryStorage
	broken atomic.Bool
}

func (s *breakableStorage) Save(b raft.Batch) error {
	if s.broken.Load() {
		return errors.New("input/output error")
	}
	return s.MemoryStorage.Save(b)
}

// A storedPart is a part with a storage.
type storedPart struct {
	admin.Part
	write func(ctx context.Context)
	close func() error
}

func startReplicatedPart(t *testing.T, storage raft.Storage) storedPart {
	config := replicate.Config{Transport: join(t, mem.NewNetwork(), "a"), Service: "views", Peers: []string{"a"}, Storage: storage}
	store := must(replicate.Start(crdt.NewGCounter, config))
	write := func(ctx context.Context) { _ = store.Update(ctx, "home", func(n *crdt.GCounter) { n.Add(1) }) }
	return storedPart{admin.Replicated("part", store), write, store.Close}
}

func startPBFTPart(t *testing.T, storage raft.Storage) storedPart {
	group := pbft.Group{Name: "ledger", Members: map[string]ed25519.PublicKey{}}
	keys, network := map[string]ed25519.PrivateKey{}, mem.NewNetwork()
	for _, name := range []string{"a", "b", "c", "d"} {
		group.Members[name], keys[name], _ = ed25519.GenerateKey(nil)
	}
	start := func(name string, storage raft.Storage) *pbft.Node {
		return must(pbft.Start(pbft.Config{Group: group, Key: keys[name], Transport: join(t, network, name), Storage: storage, StateMachine: machine{}}))
	}
	node := start("a", storage)
	for _, name := range []string{"b", "c", "d"} {
		closed(t, start(name, raft.NewMemoryStorage()))
	}
	write := func(ctx context.Context) { _, _ = node.Propose(ctx, []byte("x")) }
	return storedPart{admin.PBFT("part", node), write, node.Close}
}

func TestLivenessFailsOnlyIfAPartHasFailed(t *testing.T) {
	for name, start := range map[string]func(*testing.T, raft.Storage) storedPart{"replicate": startReplicatedPart, "pbft": startPBFTPart} {
		t.Run(name+" fails", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				storage := &breakableStorage{MemoryStorage: raft.NewMemoryStorage()}
				part := start(t, storage)
				defer part.close()
				h := newClient(t, part.Part)
				require.Equal(t, "yes", h.probe(adminapi.PathHealth))
				storage.broken.Store(true)
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				part.write(ctx)
				synctest.Wait()
				require.Regexp(t, "^no. part: this node has stopped", h.probe(adminapi.PathHealth))
				require.Regexp(t, "^no. part:", h.probe(adminapi.PathReady))
				require.Contains(t, h.get(adminapi.PathStatus).Body.String(), "input/output error")
			})
		})
		t.Run(name+" is closed", func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				part := start(t, raft.NewMemoryStorage())
				require.NoError(t, part.close())
				require.Equal(t, "yes", newClient(t, part.Part).probe(adminapi.PathHealth))
			})
		})
	}
}

func TestClosedHostIsAliveButNotReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := must(raft.NewHost(raft.HostConfig{Transport: join(t, mem.NewNetwork(), "a")}))
		h := newClient(t, admin.RaftHost("shards", host))
		require.Equal(t, "yes", h.probe(adminapi.PathReady))
		require.Empty(t, h.problems())
		require.NoError(t, host.Close())
		require.Regexp(t, "^no. shards: .*closed", h.probe(adminapi.PathReady))
		require.Equal(t, "yes", h.probe(adminapi.PathHealth))
	})
}
