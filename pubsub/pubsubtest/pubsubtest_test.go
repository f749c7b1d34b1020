package pubsubtest_test

import (
	"errors"
	"flag"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/pubsubtest"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/tcp"
)

var syncDelay = flag.Duration("pubsub.syncdelay", 0, "the ProgressSyncDelay of each Log")

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// openLog uses small files, so that topics have several.
func openLog(t *testing.T, dir string) *pubsub.Log {
	log, err := pubsub.OpenLog(dir, pubsub.LogConfig{SegmentSize: 4 << 10, ProgressSyncDelay: *syncDelay})
	require.NoError(t, err)
	return log
}

func openClient(t *testing.T, dir string, server, caller transport.Transport) (pubsub.Broker, func() error) {
	log := openLog(t, dir)
	stop, err := pubsub.Serve(server, log)
	require.NoError(t, err)
	client, err := pubsub.Connect(caller, server.Local())
	require.NoError(t, err)
	return client, func() error {
		err := client.Close()
		stop()
		return errors.Join(err, log.Close(), caller.Close(), server.Close())
	}
}

func TestLog(t *testing.T)            { testLog(t, pubsubtest.Config{}) }
func TestLogWithFair(t *testing.T)    { testLog(t, pubsubtest.Config{Fair: true}) }
func TestLogWithTenants(t *testing.T) { testLog(t, pubsubtest.Config{Fair: true, Tenants: true}) }

func testLog(t *testing.T, with pubsubtest.Config) {
	t.Parallel()
	pubsubtest.TestBroker(t, pubsubtest.Config{Fair: with.Fair, Tenants: with.Tenants, Extended: true, VirtualTime: true, Open: func(t *testing.T, dir string) (pubsub.Broker, func() error) {
		log := openLog(t, dir)
		return log, log.Close
	}})
}

func TestClient(t *testing.T)            { testClient(t, pubsubtest.Config{}) }
func TestClientWithFair(t *testing.T)    { testClient(t, pubsubtest.Config{Fair: true}) }
func TestClientWithTenants(t *testing.T) { testClient(t, pubsubtest.Config{Fair: true, Tenants: true}) }

func testClient(t *testing.T, with pubsubtest.Config) {
	t.Parallel()
	pubsubtest.TestBroker(t, pubsubtest.Config{Fair: with.Fair, Tenants: with.Tenants, Extended: true, VirtualTime: true, Open: func(t *testing.T, dir string) (pubsub.Broker, func() error) {
		network := mem.NewNetwork()
		server, err := network.Join("broker")
		require.NoError(t, err)
		caller, err := network.Join("caller")
		require.NoError(t, err)
		return openClient(t, dir, server, caller)
	}})
}

func TestClientOverTCP(t *testing.T) {
	t.Parallel()
	pubsubtest.TestBroker(t, pubsubtest.Config{Extended: true, Open: func(t *testing.T, dir string) (pubsub.Broker, func() error) {
		server, err := tcp.Listen("broker", "127.0.0.1:0", tcp.Config{Plaintext: true})
		require.NoError(t, err)
		resolve := func(string) (string, error) { return server.Addr().String(), nil }
		caller, err := tcp.Listen("caller", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: resolve})
		require.NoError(t, err)
		return openClient(t, dir, server, caller)
	}})
}
