package redis_test

// These tests have servers on which a client can call INFO and a script cannot, as on Redis Cloud.

import (
	"context"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry/redis"
	"github.com/parley-go/parley/retry/retrytest"
)

const renamedInfo = "infoforclients"

var withoutInfoInScripts = []string{"--rename-command", "INFO", renamedInfo}

// An interceptor is a hook that gets each single command, and a function that sends it.
type interceptor func(cmd goredis.Cmder, send func() error) error

func (interceptor) DialHook(next goredis.DialHook) goredis.DialHook { return next }

func (i interceptor) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		return i(cmd, func() error { return next(ctx, cmd) })
	}
}

func (interceptor) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return next
}

// An infoRenamer is a hook that sends INFO under its new name.
type infoRenamer struct{}

func (infoRenamer) DialHook(next goredis.DialHook) goredis.DialHook { return next }

func (infoRenamer) ProcessHook(next goredis.ProcessHook) goredis.ProcessHook {
	return func(ctx context.Context, cmd goredis.Cmder) error {
		renameInfo(cmd)
		return next(ctx, cmd)
	}
}

func (infoRenamer) ProcessPipelineHook(next goredis.ProcessPipelineHook) goredis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []goredis.Cmder) error {
		renameInfo(cmds...)
		return next(ctx, cmds)
	}
}

func renameInfo(cmds ...goredis.Cmder) {
	for _, cmd := range cmds {
		if cmd.Name() == "info" {
			cmd.Args()[0] = renamedInfo
		}
	}
}

func startHostedServer(t *testing.T) *goredis.Client {
	server := startEvictingServer(t, withoutInfoInScripts...)
	server.AddHook(infoRenamer{})
	return server
}

func newHostedCluster(t *testing.T, o goredis.ClusterOptions) *goredis.ClusterClient {
	cluster := goredis.NewClusterClient(&o)
	t.Cleanup(func() { _ = cluster.Close() })
	cluster.OnNewNode(func(node *goredis.Client) { node.AddHook(infoRenamer{}) })
	return cluster
}

func storeOn(t *testing.T, client goredis.Scripter) *redis.Store {
	store, err := redis.New(client, redis.Config{})
	require.NoError(t, err)
	return store
}

// evictOne makes a server count an eviction.
func evictOne(t *testing.T, server *goredis.Client, key string) {
	require.NoError(t, server.Set(t.Context(), key, "cached", time.Hour).Err())
	evictAll(t, server)
}

func TestStoreWithoutInfoInScripts(t *testing.T) {
	t.Parallel()
	server := startHostedServer(t)
	require.NoError(t, server.ConfigSet(t.Context(), "maxmemory", "0").Err())
	retrytest.TestStore(t, storeOn(t, server))
}

func TestHostedServerThatHasEvictedKeepsNoNewKey(t *testing.T) {
	server := startHostedServer(t)
	s := newTill(t, server, redis.Config{})
	require.Equal(t, map[int]int{200: 50}, s.payAll("old"))
	require.Equal(t, map[int]int{200: 50}, s.payAll("old"))
	evictAll(t, server)
	require.Equal(t, map[int]int{503: 50}, s.payAll("old"))
	require.Equal(t, 50, s.charges)

	_, err := storeOn(t, server).Claim(t.Context(), "k", []byte("claim"), time.Minute)
	require.ErrorContains(t, err, "the server has evicted keys: set maxmemory-policy noeviction")
	require.Zero(t, server.DBSize(t.Context()).Val(), "each claim was given back")

	require.NoError(t, server.ConfigSet(t.Context(), "maxmemory-policy", "noeviction").Err())
	require.Equal(t, map[int]int{200: 50}, s.payAll("new"))
}

func TestServerWithoutAnyInfoKeepsNoNewKey(t *testing.T) {
	server := startEvictingServer(t, withoutInfoInScripts...)
	store := storeOn(t, server)
	_, err := store.Claim(t.Context(), "k", []byte("claim"), time.Minute)
	require.ErrorContains(t, err, "needs INFO or Config.AllowEviction: ERR unknown command")

	server.AddHook(interceptor(func(cmd goredis.Cmder, send func() error) error {
		if info, ok := cmd.(*goredis.StringCmd); ok && cmd.Name() == "info" {
			info.SetVal("# Stats\r\ntotal_commands_processed:7\r\n")
			return nil
		}
		return send()
	}))
	_, err = store.Claim(t.Context(), "k", []byte("claim"), time.Minute)
	require.ErrorContains(t, err, "INFO does not show whether the server has evicted keys")
	require.Zero(t, server.DBSize(t.Context()).Val())
}

// A second request with the key comes just after the first one has got its INFO. Then the server evicts for
// the first time.
func TestEvictionAfterInfoDoesNotGrantAKeyTwice(t *testing.T) {
	server := startHostedServer(t)
	var granted []string
	request := func(id string) {
		current, err := storeOn(t, server).Claim(t.Context(), "k", []byte(id), time.Minute)
		if current == nil && err == nil {
			granted = append(granted, id)
		}
	}
	hasInterrupted := false
	server.AddHook(interceptor(func(cmd goredis.Cmder, send func() error) error {
		err := send()
		if cmd.Name() == renamedInfo && !hasInterrupted {
			hasInterrupted = true
			request("second")
			evictOne(t, server, "cached")
		}
		return err
	}))
	request("first")
	require.True(t, hasInterrupted)
	require.Equal(t, []string{"first"}, granted)
}

// go-redis repeats a script whose answer is lost, and the repeat finds the claim.
func TestRepeatedClaimIsCheckedToo(t *testing.T) {
	server := startHostedServer(t)
	evictOne(t, server, "cached")
	server.AddHook(interceptor(func(_ goredis.Cmder, send func() error) error {
		_ = send()
		return send()
	}))
	_, err := storeOn(t, server).Claim(t.Context(), "k", []byte("claim"), time.Minute)
	require.ErrorContains(t, err, "the server has evicted keys")
}

// The client believes that the first node has all slots, and the second one has evicted keys.
func TestOldMapOfTheSlotsHidesNoEviction(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, withoutInfoInScripts...)
	cluster := newHostedCluster(t, goredis.ClusterOptions{ClusterSlots: func(context.Context) ([]goredis.ClusterSlot, error) {
		return []goredis.ClusterSlot{{End: 16383, Nodes: []goredis.ClusterNode{{Addr: nodes[0].Options().Addr}}}}, nil
	}})
	const onFirst, onSecond = "{b}", "{a}" // the slots 3300 and 15495
	evictOne(t, nodes[1], onSecond)
	store := storeOn(t, cluster)
	_, err := store.Claim(t.Context(), onFirst, []byte("claim"), time.Minute)
	require.NoError(t, err)
	_, err = store.Claim(t.Context(), onSecond, []byte("claim"), time.Minute)
	require.ErrorContains(t, err, "MOVED")
	require.Zero(t, nodes[1].DBSize(t.Context()).Val())
}
