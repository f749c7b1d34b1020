package main

import (
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/examples/internal/process"
	metrics "github.com/parley-go/parley/metrics/prometheus"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
	"github.com/parley-go/parley/transport/tcp"
)

const (
	benchSnapshots = 8
	benchSamples   = 10 // between two snapshots
	benchClients   = 256
)

// BenchmarkGrowth changes the stock until each of three nodes has taken eight snapshots. It fails
// if memory or disk still grow in the second half. The nodes run in this process, with TLS on
// loopback, real files and the default settings. With -short, snapshots come so early that the
// figures mean nothing.
//
//	go -C examples test ./service -run '^$' -bench Growth -benchtime 1x
func BenchmarkGrowth(b *testing.B) {
	entries := raft.DefaultSnapshotEntries
	if testing.Short() {
		entries /= 100
	}
	for b.Loop() {
		dir := b.TempDir()
		shops := startShops(b, dir, entries, "a", "b", "c")
		var heap, disk [benchSnapshots]float64 // the peaks before each snapshot, in MiB for each node
		for i := range benchSnapshots * benchSamples {
			require.NoError(b, changeCounts(shops, entries/benchSamples))
			round := i / benchSamples
			heap[round] = max(heap[round], liveHeap()/3)
			disk[round] = max(disk[round], sizeOfFiles(dir)/3)
		}
		require.NoError(b, changeCounts(shops, entries/2)) // a snapshot begins a little after its limit
		for _, shop := range shops {
			require.GreaterOrEqual(b, shop.server.Node.Stats().Snapshots, uint64(5))
			require.NoError(b, shop.server.Close())
		}
		b.Logf("heap in MiB: %.1f", heap)
		b.Logf("disk in MiB: %.1f", disk)
		b.ReportMetric(slices.Max(heap[:]), "heap-MiB/node")
		b.ReportMetric(slices.Max(disk[:]), "disk-MiB/node")
		if half := benchSnapshots / 2; !testing.Short() {
			require.Less(b, slices.Max(heap[half:]), 1.1*slices.Max(heap[:half]), "the heap grows")
			require.LessOrEqual(b, slices.Max(disk[half:]), slices.Max(disk[:half])+segmentMiB+1, "the files grow")
		}
	}
}

// segmentMiB is the size of a file of the log. The same number of entries may take one file more.
const segmentMiB = 16

// startShops starts a new cluster with nodes like those of serve, and waits until they are ready.
func startShops(b *testing.B, dir string, snapshotEntries int, names ...string) (shops []*api) {
	authority, err := tcp.NewAuthority()
	require.NoError(b, err)
	certificates := b.TempDir()
	addresses, err := process.FreeAddresses(len(names))
	require.NoError(b, err)
	for i, name := range names {
		require.NoError(b, writeCertificate(authority, name, filepath.Join(certificates, name)))
		state := &stock{}
		s, err := server.Start(server.Config{
			Cluster: "stock", Name: name, Voters: names, Listen: addresses[i], Seeds: addresses,
			Dir: filepath.Join(dir, name), Certificates: certificates, Logger: slog.New(slog.DiscardHandler),
			Raft: raft.Config{StateMachine: state, CheckCommand: checkCommand, SnapshotEntries: snapshotEntries},
		})
		require.NoError(b, err)
		b.Cleanup(func() { _ = s.Close() })
		shop, err := newAPI(s, state, metrics.New())
		require.NoError(b, err)
		s.Go(shop.deliverRegularly)
		shops = append(shops, shop)
	}
	require.NoError(b, shops[0].server.StartNewCluster())
	for _, shop := range shops {
		require.NoError(b, shop.server.Node.Ready(b.Context()))
	}
	return shops
}

// changeCounts sends requests to the handlers of all nodes. They go to 1,000 items with the longest names.
func changeCounts(shops []*api, requests int) error {
	var clients errgroup.Group
	var sent atomic.Int64
	for client := range benchClients {
		routes := shops[client%len(shops)].routes()
		clients.Go(func() error {
			for n := sent.Add(1); n <= int64(requests); n = sent.Add(1) {
				request, err := http.NewRequest(http.MethodPost, fmt.Sprintf("/stock/%0*d", maxName, n%1000), strings.NewReader(`{"change":1}`))
				if err != nil {
					return err
				}
				answer := httptest.NewRecorder()
				routes.ServeHTTP(answer, request)
				if answer.Code != http.StatusOK {
					return fmt.Errorf("status %d: %s", answer.Code, answer.Body)
				}
			}
			return nil
		})
	}
	return clients.Wait()
}

// liveHeap returns the size of the reachable objects in MiB.
func liveHeap() float64 {
	runtime.GC()
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return float64(stats.HeapAlloc) / (1 << 20)
}

// sizeOfFiles returns the size of all files under dir in MiB. It skips files that a node is deleting.
func sizeOfFiles(dir string) float64 {
	var size int64
	_ = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error { // the function returns no error
		if err == nil && !info.IsDir() {
			size += info.Size()
		}
		return nil
	})
	return float64(size) / (1 << 20)
}
