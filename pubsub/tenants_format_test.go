package pubsub

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/segment"
	"github.com/parley-go/parley/pubsub/internal/group"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

const (
	goldenTenantLog    = "testdata/release19/log"
	goldenTenantBackup = "testdata/release19/backup"
)

// writeTenantSample leaves a group whose journal has begun without tenants. It has two lines, a
// message that waits for its retry, one behind that, and a delayed one.
func writeTenantSample(t *testing.T) {
	dir := t.TempDir()
	l, err := OpenLog(dir, LogConfig{SegmentSize: 4 << 10})
	require.NoError(t, err)
	f := &fixture{Log: l, t: t}
	f.consumeBriefly(Group{}, succeed)
	keys := []string{"acme::a", "acme::a", "acme::b", "acme::c", "acme::d", "beta::a", "beta::b", "beta::c"}
	f.addKeys(len(keys), 10, func(i int) string { return keys[i] })
	f.addKeys(1, 10, func(int) string { return "acme::a" }, DeliverAt(time.Now().Add(2*time.Hour)))
	f.consumeBriefly(Group{TenantSeparator: "::", Concurrent: 2, Grace: time.Second}, func(_ context.Context, m Message) error {
		if m.Offset == 1 {
			return Postpone(nil, time.Hour)
		}
		time.Sleep(time.Second / 2)
		return nil
	})
	require.NoError(t, l.Close())
	require.NoError(t, os.CopyFS(goldenTenantLog, os.DirFS(dir)))
	requireGolden(t, goldenTenantBackup, string(restored(t, loadFixture(t, goldenTenantLog, 1, nil).backup()).backup()))
}

func TestStoredTenantsOpenWhole(t *testing.T) {
	if isNewGolden(goldenTenantLog) {
		synctest.Test(t, writeTenantSample)
	}
	for name, open := range map[string]func(*testing.T) *fixture{
		"directory": func(t *testing.T) *fixture { return loadFixture(t, goldenTenantLog, 1, nil) },
		"backup": func(t *testing.T) *fixture {
			backup, err := os.ReadFile(goldenTenantBackup)
			require.NoError(t, err)
			return restored(t, backup)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				time.Sleep(time.Minute)
				f := open(t)
				require.Equal(t, [2]byte{3, 2}, f.versions())
				s := f.status()
				require.Equal(t, "acme 3", fmt.Sprint(s.HotTenant, " ", s.HotTenantWaiting))
				f.addKeys(1, 0, func(int) string { return "beta::d" }) // needs the stored separator, and the hash of the tenant
				w := startWorker(f.Log, Group{}, func(context.Context, Message) error { time.Sleep(time.Second); return nil })
				defer w.stop()
				require.Equal(t, []string{"7/1", "4/1", "8/1", "5/1", "10/1"}, w.after(time.Minute))
				require.Equal(t, []string{"1/1", "2/1", "9/1"}, w.after(3*time.Hour))
			})
		})
	}
}

// versions returns the highest version of the files of the journal, and the version of a backup.
func (f *fixture) versions() (versions [2]byte) {
	for _, name := range f.disk.Files() {
		if strings.Contains(name, journalDir) && strings.HasSuffix(name, ".wal") {
			data, err := f.disk.ReadFile(name)
			require.NoError(f.t, err)
			var number uint64
			_, err = fmt.Sscanf(filepath.Base(name), "%x", &number)
			require.NoError(f.t, err)
			header, _, wrong := segment.DecodeHeader(data, "PARLEYPS", number)
			require.Empty(f.t, wrong)
			versions[0] = max(versions[0], header.Info[0])
		}
	}
	versions[1] = f.backup()[len(backupMagic)+fieldSize]
	return versions
}

func TestOnlyTenantsNeedTheNewVersions(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		f.addKeys(5, 0, ownKey)
		f.consumeBriefly(Group{Fair: true}, hang)
		require.Equal(t, [2]byte{2, 1}, f.versions())
		f.consumeBriefly(byTenant(Group{}), hang)
		require.Equal(t, [2]byte{3, 2}, f.versions())
		require.Equal(t, [2]byte{3, 2}, restored(t, f.backup()).versions())

		f.finishGroup() // the way back
		require.Equal(t, [2]byte{2, 1}, restored(t, f.backup()).versions())
	})
}

func TestRequestsWithTenantsKeepTheirBytes(t *testing.T) {
	lease := request{
		op: opLease, topic: "topic", group: "group", room: 20, window: 21,
		lease: group.Request{Consumer: 22, Number: 23, Lease: 24, MaxDeliveries: 25, Fair: true, Tenants: group.Tenants{Separator: "::", Limit: 26}},
	}
	status := request{op: opStatus, topic: "topic", group: "group"}
	answer := response{status: &Status{HotKey: "key", HotKeyWaiting: 27, HotTenant: "tenant", HotTenantWaiting: 28}}
	requireGolden(t, "testdata/release19/wire.txt", fmt.Sprintf("lease %x\nstatus %x\nresponse %x\n", lease.encode(), status.encode(), answer.encode()))
	var gotLease request
	var gotAnswer response
	require.NoError(t, errors.Join(gotLease.decode(lease.encode()), gotAnswer.decode(answer.encode())))
	require.Equal(t, lease.lease.Tenants, gotLease.lease.Tenants)
	require.Equal(t, answer.status, gotAnswer.status)
}

// joinTwo returns the transports of the nodes "server" and "caller".
func joinTwo(t *testing.T) (server, caller transport.Transport) {
	network := mem.NewNetwork()
	server, err := network.Join("server")
	require.NoError(t, err)
	t.Cleanup(func() { server.Close() })
	caller, err = network.Join("caller")
	require.NoError(t, err)
	t.Cleanup(func() { caller.Close() })
	return server, caller
}

func TestRequestInVersion4GetsItsResponseInVersion4(t *testing.T) {
	withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
		server, caller := joinTwo(t)
		stop, err := Serve(server, f.Log)
		require.NoError(t, err)
		defer stop()

		q := request{inVersion4: true, op: opAppend, topic: "t", body: (&body{}).encode()}
		data, err := caller.Call(t.Context(), "server", service, q.encode())
		require.NoError(t, err)
		var r response
		require.NoError(t, r.decode(data))
		require.Equal(t, response{inVersion4: true, offset: 1}, r)
	})
}

// A Transport of the user's own does not refuse such a server.
func TestClientOfAServerThatKnowsOnlyVersion4SaysWhatToDo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, caller := joinTwo(t)
		server.Serve(service, func(context.Context, string, []byte) ([]byte, error) {
			r := errorResponse(ErrNewerFormat)
			return encode(1, 0, r.fields), nil // as v0.18.0 answers
		})
		client, err := Connect(caller, "server")
		require.NoError(t, err)
		defer client.Close()

		_, appendErr := client.Append(t.Context(), "t", "", nil, ID("id"))
		_, statusErr := client.Status(t.Context(), "t", "g")
		consumeErr := client.Consume(t.Context(), "t", Group{Name: "g"}, hang)
		for _, err := range []error{appendErr, statusErr, consumeErr} {
			require.ErrorIs(t, err, ErrNewerFormat)
			require.ErrorContains(t, err, "upgrade the older node")
		}
	})
}
