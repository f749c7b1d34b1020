package sim_test

import (
	"context"
	"net"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/disk"
	"github.com/parley-go/parley/internal/machine"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/sim"
)

// createSynced creates a file with the content "synced".
func createSynced(t *testing.T, node *sim.Transport) disk.File {
	fs := machine.Of(node).Disk
	f, err := fs.Create("/file")
	require.NoError(t, err)
	_, err = f.WriteAt([]byte("synced"), 0)
	require.NoError(t, err)
	require.NoError(t, f.Sync())
	require.NoError(t, fs.SyncDir("/"))
	return f
}

func readFile(t *testing.T, node *sim.Transport) string {
	f, err := machine.Of(node).Disk.Open("/file")
	require.NoError(t, err)
	content := make([]byte, 100)
	n, _ := f.ReadAt(content, 0)
	return string(content[:n])
}

func TestCrashLosesOnlyUnsyncedData(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t := w.T()
		outcomes := map[string]bool{}
		for _, name := range "abcdefghijklmnopqrst" {
			node := w.Join(string(name))
			_, err := createSynced(t, node).WriteAt([]byte(" and more"), 6)
			require.NoError(t, err)
			w.Crash(string(name))
			content := readFile(t, w.Join(string(name)))
			require.Equal(t, "synced", content[:6])
			outcomes[content] = true
		}
		require.True(t, outcomes["synced"])
		require.True(t, outcomes["synced and more"])
	})
}

func TestCloseLosesNothingAndReleasesLocks(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		_, err := createSynced(t, node).WriteAt([]byte(" and more"), 6)
		require.NoError(t, err)
		_, err = machine.Of(node).Disk.Lock("/lock")
		require.NoError(t, err)
		require.NoError(t, node.Close())

		node = w.Join("a")
		require.Equal(t, "synced and more", readFile(t, node))
		_, err = machine.Of(node).Disk.Lock("/lock")
		require.NoError(t, err)
	})
}

func TestCrashedNodeCannotChangeTheDisk(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t, old := w.T(), w.Join("a")
		file, fs := createSynced(t, old), machine.Of(old).Disk
		w.Crash("a")
		node := w.Join("a")

		_, err := file.WriteAt([]byte("zombie"), 0)
		require.Error(t, err)
		_, err = fs.Create("/other")
		require.Error(t, err)
		require.Error(t, fs.Rename("/file", "/other"))
		require.Error(t, fs.Remove("/file"))
		require.Equal(t, "synced", readFile(t, node))
	})
}

// Otherwise the scheduler would decide whether a node still stores a clean stop,
// and one seed would have two histories.
func TestCrashCutsOffTheDiskBeforeItEndsTheContext(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		file := createSynced(t, node)
		// Crash needs a while to end so many contexts, and the goroutine below runs meanwhile.
		for range 20_000 {
			_, cancel := context.WithCancel(node.Context())
			defer cancel()
		}
		written := make(chan error)
		go func() {
			<-node.Context().Done()
			_, err := file.WriteAt([]byte("clean stop"), 0)
			written <- err
		}()
		w.Crash("a")
		require.Error(t, <-written)
	})
}

func TestStalledSyncWaitsForTheEndOfTheFaultOrOfTheNode(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t := w.T()
		file := createSynced(t, w.Join("a"))
		w.SetDisk("a", sim.DiskFaults{Stalled: true})
		began := time.Now()
		time.AfterFunc(time.Minute, func() { w.SetDisk("a", sim.DiskFaults{}) })
		require.NoError(t, file.Sync())
		require.Equal(t, time.Minute, time.Since(began))

		w.SetDisk("a", sim.DiskFaults{Stalled: true})
		time.AfterFunc(time.Minute, func() { w.Crash("a") })
		require.Error(t, file.Sync())
	})
}

func TestFullDiskLastsUntilItIsWiped(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t, node := w.T(), w.Join("a")
		free := func() int64 {
			space, err := machine.Of(node).Space("/")
			require.NoError(t, err)
			require.Positive(t, space.Total)
			return space.Free
		}
		file := createSynced(t, node)
		require.Positive(t, free())
		w.SetDisk("a", sim.DiskFaults{Full: true})
		_, err := file.WriteAt([]byte("SYNCED"), 0)
		require.NoError(t, err, "this space is allocated")
		_, err = file.WriteAt([]byte("!"), 6)
		require.ErrorIs(t, err, syscall.ENOSPC)

		w.Crash("a")
		node = w.Join("a")
		require.Zero(t, free())

		w.Crash("a")
		w.Wipe("a")
		node = w.Join("a")
		require.Positive(t, free())
		files, err := machine.Of(node).Disk.List("/")
		require.NoError(t, err)
		require.Empty(t, files)
	})
}

func TestClockLastsAndIsFoundThroughWrappers(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		w.SetClock("a", time.Hour)
		w.Join("a")
		w.Crash("a")
		wrapped := transport.Intercept(w.Join("a"), transport.Interceptors{})
		require.Equal(w.T(), time.Hour, time.Until(machine.Clock(wrapped)()))
	})
}

func TestDialFollowsDNSAndNewAddresses(t *testing.T) {
	sim.Run(t, sim.Config{Seed: 1}, func(w *sim.World) {
		t, client := w.T(), w.Join("client")
		listen := func(name string) string {
			listener, err := w.Join(name).Listen("tcp", ":80")
			require.NoError(t, err)
			return listener.Addr().String()
		}
		dial := func(address string) (string, error) {
			conn, err := client.DialContext(context.Background(), "tcp", address)
			if err != nil {
				return "", err
			}
			return conn.RemoteAddr().String(), nil
		}
		reaches := func(address, want string) {
			t.Helper()
			got, err := dial(address)
			require.NoError(t, err)
			require.Equal(t, want, got)
		}
		a, b := listen("a"), listen("b")
		w.SetDNS("Stock.", "a", "b")
		reaches("stock:80", a)
		w.Crash("a")
		reaches("stock:80", b)

		w.Renumber("a")
		moved := listen("a")
		require.NotEqual(t, a, moved)
		reaches("stock:80", moved)
		_, err := dial(a)
		require.ErrorIs(t, err, syscall.EHOSTUNREACH)

		var dnsErr *net.DNSError
		w.FailDNS(true)
		_, err = dial("b:80")
		require.ErrorAs(t, err, &dnsErr)
		require.False(t, dnsErr.IsNotFound)
		reaches(b, b)

		w.FailDNS(false)
		w.SetDNS("stock")
		_, err = dial("stock:80")
		require.ErrorAs(t, err, &dnsErr)
		require.True(t, dnsErr.IsNotFound)
	})
}
