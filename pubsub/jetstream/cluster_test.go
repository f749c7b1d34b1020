package jetstream_test

import (
	"context"
	"flag"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/pubsub/jetstream"
)

var withCluster = flag.Bool("cluster", false, "also run the tests on a cluster of three, which wait for its elections")

// A cluster has servers whose names are their indexes.
type cluster []*testServer

func startCluster(t *testing.T) (c cluster) {
	if !*withCluster {
		t.Skip("needs -cluster")
	}
	t.Parallel()
	unused := must(net.Listen("tcp", "127.0.0.1:0")) // the first server needs a route too
	t.Cleanup(func() { _ = unused.Close() })
	c = append(c, startServer(t, &testServer{settings: c.settings(0, strconv.Quote("nats://"+unused.Addr().String()))}))
	for len(c) < 3 {
		c = append(c, startServer(t, &testServer{settings: c.settings(len(c))}))
	}
	c.waitUntilReady(t)
	return c
}

func (c cluster) settings(i int, routes ...string) string {
	for _, s := range c {
		if ports := s.ports.Load(); ports != nil {
			routes = append(routes, strconv.Quote(ports.Cluster[0]))
		}
	}
	return fmt.Sprintf("%s\nserver_name: \"%d\"\ncluster {name: test, listen: \"127.0.0.1:-1\", routes: [%s]}", largePayload, i, strings.Join(routes, ","))
}

// waitUntilReady waits until all servers take part in a new stream.
func (c cluster) waitUntilReady(t *testing.T) {
	prefix := fmt.Sprint(rand.Uint32())
	probe, conn := connect(t, jetstream.Config{Prefix: prefix, Replicas: 3, Timeout: time.Second}, c)
	appendWhenAvailable(t, probe, "")
	waitForReplicas(t, must(js.New(conn)), prefix+"=orders")
}

func (c cluster) Dial(network, address string) (net.Conn, error) {
	running := slices.DeleteFunc(slices.Clone(c), func(s *testServer) bool { return s.ports.Load() == nil })
	return running[rand.N(len(running))].Dial(network, address)
}

func (c cluster) restart(i int) {
	c[i].settings = c.settings(i)
	c[i].start()
}

// waitForReplicas waits until a stream has three current replicas, and returns its leader.
func waitForReplicas(t *testing.T, operator js.JetStream, name string) (leader int) {
	t.Helper()
	eventually(t, func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		stream, err := operator.Stream(ctx, name)
		if err != nil {
			return false
		}
		info := stream.CachedInfo().Cluster
		leader, err = strconv.Atoi(info.Leader)
		return err == nil && len(info.Replicas) == 2 && info.Replicas[0].Current && info.Replicas[1].Current
	})
	return leader
}

// The suite allows no ErrUnavailable, so it runs when the killed servers are back.
func TestClusterSurvivesKillsAndPassesTheSuite(t *testing.T) {
	c := startCluster(t)
	t.Run("Kills", func(t *testing.T) {
		config := jetstream.Config{Replicas: 3, Timeout: 2 * time.Second}
		one, conn := connect(t, config, c)
		other, _ := connect(t, config, c)
		var killed int
		killLeader := func(stream string) func() {
			return func() {
				killed = waitForReplicas(t, must(js.New(conn)), stream)
				c[killed].kill()
			}
		}
		restart := func() {
			waitUntilSettled(t, one) // two servers are enough
			c.restart(killed)
		}
		checkUnderFaults(t, one, other, killLeader("parley=orders=billing"), restart, killLeader("parley=orders"), restart)
		c.waitUntilReady(t)
	})
	if !t.Failed() {
		runSpreadSuite(t, jetstream.Config{Replicas: 3}, c, false)
	}
}

func TestClusterGivesGroupsTheReplicasOfTheirTopic(t *testing.T) {
	c := startCluster(t)
	broker, conn := connect(t, jetstream.Config{Timeout: 2 * time.Second}, c)
	operator := must(js.New(conn, js.WithDefaultTimeout(timeout)))
	appendWhenAvailable(t, broker, "k")
	messages := consumeAll(t, broker, pubsub.Group{})
	receive(t, messages)
	waitUntilSettled(t, broker)
	only := must(strconv.Atoi(must(operator.Stream(t.Context(), "parley=orders=billing")).CachedInfo().Cluster.Leader))

	editStream(t, operator, "parley=orders", func(c *js.StreamConfig) { c.Replicas = 3 })
	waitForReplicas(t, operator, "parley=orders")
	waitForReplicas(t, operator, "parley=orders=billing")
	require.Equal(t, appendWhenAvailable(t, broker, "k"), receive(t, messages).Offset)
	waitUntilSettled(t, broker)
	c[only].kill()
	require.Equal(t, appendWhenAvailable(t, broker, "k"), receive(t, messages).Offset)
	waitUntilSettled(t, broker)
}

// Just after a stream was created, a server of a cluster can answer that it does not exist.
func TestStatusWaitsForAServerThatDoesNotKnowTheGroupYet(t *testing.T) {
	t.Parallel()
	s := startServer(t, &testServer{})
	broker, conn := connect(t, jetstream.Config{}, s)
	appendWhenAvailable(t, broker, "k")
	receive(t, consumeAll(t, broker, pubsub.Group{}))
	waitUntilSettled(t, broker)

	var asked atomic.Int32
	must(conn.Subscribe("behind.>", func(m *nats.Msg) {
		endpoint := strings.TrimPrefix(m.Subject, "behind.")
		if strings.HasPrefix(endpoint, "STREAM.MSG.GET.") && asked.Add(1) <= 2 {
			_ = m.Respond([]byte(`{"error":{"code":404,"err_code":10059,"description":"stream not found"}}`))
		} else {
			_ = conn.PublishRequest("$JS.API."+endpoint, m.Reply, m.Data)
		}
	}))
	require.NoError(t, conn.Flush())
	monitor, _ := connect(t, jetstream.Config{APIPrefix: "behind"}, s)
	status, err := monitor.Status(t.Context(), "orders", "billing")
	require.NoError(t, err)
	require.Equal(t, 1, status.Consumers)
	require.Greater(t, asked.Load(), int32(2))
}
