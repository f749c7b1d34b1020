package redis_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/redis"
)

// longTimeout keeps a busy machine from failing a call, and the client from sending it again.
const longTimeout = time.Minute

// A move moves a slot to another server, with the steps of redis-cli --cluster reshard.
type move struct {
	t            *testing.T
	slot         int
	from, to     *goredis.Client
	fromID, toID string
}

func newMove(t *testing.T, addresses []string, key string) *move {
	connect := func(address string) (*goredis.Client, string) {
		client := goredis.NewClient(&goredis.Options{Addr: address, ReadTimeout: longTimeout})
		t.Cleanup(func() { _ = client.Close() })
		id, err := client.ClusterMyID(t.Context()).Result()
		require.NoError(t, err)
		return client, id
	}
	m := &move{t: t}
	m.from, m.fromID = connect(addresses[0])
	m.to, m.toID = connect(addresses[1])
	m.slot = int(m.from.ClusterKeySlot(t.Context(), key).Val())
	require.Less(t, m.slot, 8192, "the first server has the slot")
	return m
}

func (m *move) setSlot(server *goredis.Client, state, id string) {
	require.NoError(m.t, server.Do(m.t.Context(), "CLUSTER", "SETSLOT", m.slot, state, id).Err())
}

func (m *move) begin() {
	m.setSlot(m.to, "IMPORTING", m.fromID)
	m.setSlot(m.from, "MIGRATING", m.toID)
}

// moveKeys moves up to n keys, one by one.
func (m *move) moveKeys(n int) {
	host, port, err := net.SplitHostPort(m.to.Options().Addr)
	require.NoError(m.t, err)
	keys, err := m.from.ClusterGetKeysInSlot(m.t.Context(), m.slot, n).Result()
	require.NoError(m.t, err)
	for _, key := range keys {
		require.NoError(m.t, m.from.Do(m.t.Context(), "MIGRATE", host, port, key, 0, longTimeout.Milliseconds()).Err())
	}
}

func (m *move) keysLeft() int {
	return int(m.from.ClusterCountKeysInSlot(m.t.Context(), m.slot).Val())
}

func (m *move) end() {
	m.setSlot(m.to, "NODE", m.toID)
	m.setSlot(m.from, "NODE", m.toID)
}

// A refundingStore takes one token too many, and refunds it.
type refundingStore struct{ *redis.Store }

func (s refundingStore) Take(ctx context.Context, key string, n int) (ratelimit.Decision, error) {
	d, err := s.Store.Take(ctx, key, n+1)
	if err != nil {
		return d, err
	}
	d.Remaining++
	return d, s.Refund(ctx, key, 1)
}

// Two limits use the same names for their buckets, and all keys are in one slot. Each step of the
// move runs while calls are running, and no bucket or window may gain or lose a token.
func TestLimitsWorkWhileTheirSlotMoves(t *testing.T) {
	const users, callsPerStep = 8, 3
	addresses := startCluster(t)
	client := goredis.NewClusterClient(&goredis.ClusterOptions{Addrs: addresses, ReadTimeout: longTimeout})
	defer func() { _ = client.Close() }()
	var stores []ratelimit.Store
	bursts := []int{100, 200}
	for _, burst := range bursts {
		s, err := redis.New(client, redis.Config{Limit: ratelimit.Per(1, time.Hour), Burst: burst, Timeout: longTimeout})
		require.NoError(t, err)
		stores = append(stores, s)
	}
	refunding, err := redis.New(client, redis.Config{Name: "refunds", Limit: ratelimit.Per(1, time.Hour), Burst: 400, Timeout: longTimeout})
	require.NoError(t, err)
	stores = append(stores, newWindow(t, client, 300, time.Hour), refundingStore{refunding})
	bursts = append(bursts, 300, 400)
	m := newMove(t, addresses, "{b}")
	steps := []func(){
		func() {},
		m.begin,
		func() { m.moveKeys(m.keysLeft() / 2) },
		func() { m.moveKeys(m.keysLeft() + 1) },
		m.end,
		func() {},
	}
	for i, step := range steps {
		var load sync.WaitGroup
		t.Cleanup(load.Wait) // in case the step fails
		for user := range users {
			firstStep := user % 3 // some buckets are made during the move
			for limit, s := range stores {
				load.Go(func() {
					for call := 0; call < callsPerStep && i >= firstStep; call++ {
						taken := (i-firstStep)*callsPerStep + call + 1
						d, err := s.Take(t.Context(), fmt.Sprint("{b}", user), 1)
						assert.NoError(t, err, "step %d", i)
						assert.Equal(t, bursts[limit]-taken, d.Remaining, "step %d, user %d", i, user)
					}
				})
			}
		}
		step()
		load.Wait()
	}
	require.Zero(t, m.from.DBSize(t.Context()).Val())
}
