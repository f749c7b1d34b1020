package admin_test

import (
	"context"
	"crypto/ed25519"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	machines "github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/internal/ops/adminapi"
	"github.com/parley-go/parley/internal/testkit/faultdisk"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/sim"
)

// A storingPart keeps its files in /data of node a. write stores about a kilobyte.
type storingPart struct {
	admin.Part
	write func(ctx context.Context) error
}

func startQueueOn(w *sim.World, a *sim.Transport) storingPart {
	log := closed(w.T(), must(pubsub.OpenLog("/data", pubsub.LogConfig{Machine: a})))
	return storingPart{admin.Queue("part", log), func(ctx context.Context) error {
		_, err := log.Append(ctx, "mail", "", make([]byte, 1000))
		return err
	}}
}

func startReplicatedOn(w *sim.World, a *sim.Transport) storingPart {
	log := closed(w.T(), must(wal.Open("/data", wal.Config{Machine: a})))
	config := replicate.Config{Transport: a, Service: "tags", Peers: []string{"a"}, Storage: log}
	store := closed(w.T(), must(replicate.Start(crdt.NewORSet[string], config)))
	var writes atomic.Int64
	return storingPart{admin.Replicated("part", store), func(ctx context.Context) error {
		n := writes.Add(1)
		return store.Update(ctx, "set", func(s *crdt.ORSet[string]) { s.Add(fmt.Sprintf("%1000d", n)) })
	}}
}

func startPBFTOn(w *sim.World, a *sim.Transport) storingPart {
	group, keys := pbft.Group{Name: "ledger", Members: map[string]ed25519.PublicKey{}}, map[string]ed25519.PrivateKey{}
	for _, name := range []string{"a", "b", "c", "d"} {
		keys[name] = ed25519.NewKeyFromSeed(fmt.Appendf(nil, "%32s", name))
		group.Members[name] = keys[name].Public().(ed25519.PublicKey)
	}
	var node *pbft.Node
	for _, t := range []*sim.Transport{w.Join("b"), w.Join("c"), w.Join("d"), a} {
		log := closed(w.T(), must(wal.Open("/data", wal.Config{Machine: t})))
		config := pbft.Config{Group: group, Key: keys[t.Local()], Transport: t, Storage: log, StateMachine: &machine{}, CheckpointBatches: 16}
		node = closed(w.T(), must(pbft.Start(config)))
	}
	require.NoError(w.T(), node.Ready(w.T().Context()))
	return storingPart{admin.PBFT("part", node), func(ctx context.Context) error {
		_, err := node.Propose(ctx, make([]byte, 1000))
		return err
	}}
}

func (p storingPart) writeTwoFiles(t *testing.T) {
	for range 35 {
		require.NoError(t, p.write(t.Context()))
	}
}

func TestPartsReportLostFiles(t *testing.T) {
	starts := map[string]func(*sim.World, *sim.Transport) storingPart{"queue": startQueueOn, "replicate": startReplicatedOn, "pbft": startPBFTOn}
	for name, start := range starts {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t, a := w.T(), w.Join("a")
				part := start(w, a)
				c := newClient(t, part.Part)
				part.writeTwoFiles(t)
				require.Empty(t, c.problems())
				machines.Of(a).Disk.(interface{ Unwrap() *faultdisk.Disk }).Unwrap().RemoveAll("/data")
				part.writeTwoFiles(t)
				require.Regexp(t, `^error part: files of this node are lost \([/\\]data was deleted, moved or replaced while in use\)[^\n]*\n?$`, c.problems())
				if name == "replicate" {
					require.Contains(t, c.probe(adminapi.PathCanStop), "its files are lost")
				}
			})
		})
	}
}

func TestPartsReportAWriteThatNeverEnds(t *testing.T) {
	for name, start := range map[string]func(*sim.World, *sim.Transport) storingPart{"queue": startQueueOn, "replicate": startReplicatedOn} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t, part := w.T(), start(w, w.Join("a"))
				c := newClient(t, part.Part)
				require.NoError(t, part.write(t.Context()))
				time.Sleep(time.Second)
				w.SetDisk("a", sim.DiskFaults{Stalled: true})
				ctx, cancel := context.WithTimeout(t.Context(), 4*time.Second)
				defer cancel()
				_ = part.write(ctx)
				require.Empty(t, c.problems(), "a slow disk")
				time.Sleep(2 * time.Second)
				require.Regexp(t, "^error part: .*a write to .* has made no progress", c.problems())
				w.SetDisk("a", sim.DiskFaults{})
				time.Sleep(time.Second)
				require.Empty(t, c.problems())
			})
		})
	}
}

func TestQueueNamesAStalledDiskWhileItsCallsHang(t *testing.T) {
	for name, call := range map[string]func(context.Context, *pubsub.Log){
		"a new topic": func(ctx context.Context, log *pubsub.Log) { _, _ = log.Append(ctx, "new", "", nil) },
		"a new group, which locks its topic": func(ctx context.Context, log *pubsub.Log) {
			go log.Append(ctx, "mail", "", nil)
			_ = log.Consume(ctx, "mail", pubsub.Group{Name: "senders"}, func(context.Context, pubsub.Message) error { return nil })
		},
	} {
		t.Run(name, func(t *testing.T) {
			sim.Run(t, sim.Config{}, func(w *sim.World) {
				t := w.T()
				log := closed(t, must(pubsub.OpenLog("/data", pubsub.LogConfig{Machine: w.Join("a")})))
				must(log.Append(t.Context(), "mail", "", nil))
				w.SetDisk("a", sim.DiskFaults{Stalled: true})
				defer w.SetDisk("a", sim.DiskFaults{})
				go call(t.Context(), log)
				time.Sleep(6 * time.Second)
				require.Regexp(t, "^error part: .*a write to .* has made no progress for 6s", newClient(t, admin.Queue("part", log)).problems())
			})
		})
	}
}

func TestQueueShowsItsTopicsWhileAWriteStalls(t *testing.T) {
	sim.Run(t, sim.Config{}, func(w *sim.World) {
		t, part := w.T(), startQueueOn(w, w.Join("a"))
		require.NoError(t, part.write(t.Context()))
		w.SetDisk("a", sim.DiskFaults{Stalled: true})
		defer w.SetDisk("a", sim.DiskFaults{})
		go part.write(t.Context())
		time.Sleep(6 * time.Second)
		c := newClient(t, part.Part)
		require.Contains(t, c.problems(), "has made no progress")
		queues := c.status().Queues
		require.Len(t, queues, 1)
		require.Len(t, queues[0].Topics, 1)
	})
}
