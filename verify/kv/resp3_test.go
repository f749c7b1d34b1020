package kv

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"
	"github.com/stretchr/testify/require"
)

// A clientRun connects a client library to a server, checks some replies, and then writes
// until ctx ends. It calls done after each success. With mode cp, each write is a
// transaction that increments x and y.
type clientRun func(ctx context.Context, address, mode string, done func()) error

// testWhileServersFail kills another server than that of the client, and then that of the
// client. The client must continue each time, without help.
func testWhileServersFail(t *testing.T, run clientRun) {
	t.Run("ap", func(t *testing.T) {
		c := startQuorumCluster(t, shortTimeouts()...)
		runWhileServersFail(t, run, "ap", c.server("a"), c.server("b"))
	})
	t.Run("cp", func(t *testing.T) {
		c := startRaftCluster(t)
		leader := c.waitLeader()
		follower := c.follower(leader)
		done := runWhileServersFail(t, run, "cp", follower, leader)
		x, y := follower.doUntilSuccess(t, "GET", "x"), follower.doUntilSuccess(t, "GET", "y")
		for { // the client's last transaction may commit between two reads
			again := follower.doUntilSuccess(t, "GET", "x")
			if again == x {
				break
			}
			x, y = again, follower.doUntilSuccess(t, "GET", "y")
		}
		require.Equal(t, x, y, "transactions are atomic")
		n, err := strconv.ParseInt(x, 10, 64)
		require.NoError(t, err)
		require.GreaterOrEqual(t, n, done, "no acknowledged transaction is lost")
	})
}

func runWhileServersFail(t *testing.T, run clientRun, mode string, own, other *server) int64 {
	t.Helper()
	var done atomic.Int64
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- run(ctx, own.clientAddress, mode, func() { done.Add(1) }) }()
	waitForProgress := func(when string) {
		t.Helper()
		goal := done.Load() + 20
		require.Eventually(t, func() bool { return done.Load() >= goal || len(ended) > 0 }, waitTimeout, time.Millisecond, when)
		if len(ended) > 0 {
			t.Fatalf("the client has ended %s: %v", when, <-ended)
		}
	}
	defer cancel()
	waitForProgress("before the first failure")
	for _, s := range []*server{other, own} {
		s.kill()
		if s == other {
			waitForProgress("without server " + s.name)
		}
		s.start(t)
		s.waitReady(t)
		waitForProgress("after the restart of server " + s.name)
	}
	cancel()
	require.NoError(t, <-ended)
	return done.Load()
}

func TestGoRedisWhileServersFail(t *testing.T) {
	testWhileServersFail(t, func(ctx context.Context, address, mode string, done func()) error {
		client := redis.NewClient(&redis.Options{Addr: address})
		defer client.Close()
		value, err := client.Do(ctx, "HELLO").Result()
		if hello, ok := value.(map[any]any); err != nil || !ok || hello["proto"] != int64(3) {
			return fmt.Errorf("the client does not use RESP3: %v, %w", value, err)
		}
		pipe := client.Pipeline()
		pipe.Set(ctx, "k", "v", 0)
		get := pipe.Get(ctx, "k")
		if _, err := pipe.Exec(ctx); err != nil || get.Val() != "v" {
			return fmt.Errorf("pipeline: %q, %w", get.Val(), err)
		}
		_, err = client.TxPipelined(ctx, func(p redis.Pipeliner) error { return p.Set(ctx, "k", "transaction", 0).Err() })
		if (err == nil) != (mode == "cp") {
			return fmt.Errorf("transaction: %w", err)
		}
		if value := client.Get(ctx, "k").Val(); (value == "transaction") != (mode == "cp") {
			return fmt.Errorf("after the transaction, the value is %q", value)
		}
		for ctx.Err() == nil {
			if mode == "cp" {
				_, err = client.TxPipelined(ctx, func(p redis.Pipeliner) error {
					p.Incr(ctx, "x")
					return p.Incr(ctx, "y").Err()
				})
			} else {
				err = client.Set(ctx, "x", "1", 0).Err()
			}
			if err == nil {
				done()
			}
		}
		return nil
	})
}

func TestRueidisWhileServersFail(t *testing.T) {
	testWhileServersFail(t, func(ctx context.Context, address, mode string, done func()) error {
		client, err := rueidis.NewClient(rueidis.ClientOption{InitAddress: []string{address}})
		if err != nil {
			return err
		}
		defer client.Close()
		command := func(words ...string) rueidis.Completed { return client.B().Arbitrary(words...).Build() }
		for _, r := range client.DoMulti(ctx, command("SET", "k", "v"), command("GET", "k")) {
			if err := r.Error(); err != nil {
				return fmt.Errorf("pipeline: %w", err)
			}
		}
		// The server cannot tell the client when the key changes, so the client must not cache it.
		if err := client.DoCache(ctx, client.B().Get().Key("k").Cache(), time.Minute).Error(); !errors.Is(err, rueidis.ErrDoCacheAborted) {
			return fmt.Errorf("DoCache: %w", err)
		}
		for ctx.Err() == nil {
			if mode == "cp" {
				replies := client.DoMulti(ctx, command("MULTI"), command("INCR", "x"), command("INCR", "y"), command("EXEC"))
				err = replies[3].Error()
			} else {
				err = client.Do(ctx, command("SET", "x", "1")).Error()
			}
			if err == nil {
				done()
			}
		}
		return nil
	})
}
