package redis_test

// This file has the rows of verify/recovery for this package.

import (
	"context"
	"crypto/rand"
	"errors"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/redisrecovery"
	"github.com/parley-go/parley/retry/redis"
)

// Each call does what a Deduplicator does for a request and for its repeat.
func TestRecoversClaimReplaceAndWait(t *testing.T) {
	redisrecovery.Run(t, address, connectInSimulation, func(t *testing.T, client *goredis.Client) redisrecovery.Call {
		store, err := redis.New(client, redis.Config{Prefix: "recovery:"})
		require.NoError(t, err)
		return func(ctx context.Context, _ int) error {
			key, claim := rand.Text(), []byte("claim")
			if _, err := store.Claim(ctx, key, claim, time.Minute); err != nil {
				return err
			}
			replaced, err := store.Replace(ctx, key, claim, []byte("response"), time.Minute)
			if err != nil {
				return err
			}
			if !replaced {
				return errors.New("the claim is lost")
			}
			return store.Wait(ctx, key, claim)
		}
	})
}

func connectInSimulation(o redisrecovery.Options) *goredis.Client {
	return goredis.NewClient(&goredis.Options{
		Addr: o.Addr, Dialer: o.Dialer, PoolSize: 20, ContextTimeoutEnabled: o.ContextTimeoutEnabled,
		// go-redis asks for these under a mutex, and virtual time stands still while a mutex blocks.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	})
}
