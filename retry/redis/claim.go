package redis

// This file claims a key, unless the server may have evicted it.

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	goredis "github.com/redis/go-redis/v9"

	"github.com/parley-go/parley/internal/wait"
)

// These are the reasons for which a new key is refused.
var (
	errEvicted = errors.New("retry/redis: the server has evicted keys: set maxmemory-policy noeviction, or Config.AllowEviction")
	errNoInfo  = errors.New("retry/redis: INFO does not show whether the server has evicted keys: allow INFO in the ACL, or set Config.AllowEviction")
)

// claimScript returns the value of a key, or sets the key and returns an empty string. If the server may have
// evicted the key, it changes nothing and returns a number. It checks in the script, because a cluster has other
// statistics on each node.
const claimScript = `
local current = redis.call('GET', KEYS[1])
if current then
	return current
end
local function has(section, pattern)
	local info = redis.pcall('INFO', section)
	return type(info) == 'string' and info:find(pattern)
end
if ARGV[3] == '0' and not has('stats', 'evicted_keys:0') and not has('memory', 'maxmemory_policy:noeviction') then
	if has('stats', 'evicted_keys:') then
		return 1 -- scriptSawEvictions
	end
	return 2 -- scriptHasNoInfo
end
redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
return ''`

// These are the numbers that claimScript returns.
const (
	scriptSawEvictions int64 = 1
	scriptHasNoInfo    int64 = 2
)

// Claim implements retry.Store.
func (s *Store) Claim(ctx context.Context, key string, claim []byte, lease time.Duration) ([]byte, error) {
	current, err := s.runClaim(ctx, key, claim, lease, s.allowEviction)
	if errors.Is(err, errNoInfo) {
		current, err = s.claimThenCheck(ctx, key, claim, lease)
	}
	s.warn("retry/redis: cannot claim a key", err)
	return current, err
}

func (s *Store) runClaim(ctx context.Context, key string, claim []byte, lease time.Duration, allowEviction bool) ([]byte, error) {
	result, err := s.run(ctx, claimScript, key, bytes.Clone(claim), millis(lease), allowEviction)
	switch result {
	case scriptSawEvictions:
		return nil, errEvicted
	case scriptHasNoInfo:
		return nil, errNoInfo
	}
	if current, _ := result.(string); current != "" {
		return []byte(current), nil
	}
	return nil, err
}

// claimThenCheck claims a key on a server that forbids INFO in scripts, such as Redis Cloud. The check comes
// last, so that it sees each eviction before the claim.
func (s *Store) claimThenCheck(ctx context.Context, key string, claim []byte, lease time.Duration) ([]byte, error) {
	current, err := s.runClaim(ctx, key, claim, lease, true)
	isOwn := current == nil || bytes.Equal(current, claim) // go-redis repeats a command whose answer is lost
	if err != nil || !isOwn {
		return current, err
	}
	if err := s.checkEvictions(ctx, key); err != nil {
		_, _ = s.run(ctx, replaceScript, key, bytes.Clone(claim), "", 1) // if this fails, the claim ends with its lease
		return nil, err
	}
	return current, nil
}

// checkEvictions makes the check of claimScript outside of a script.
func (s *Store) checkEvictions(ctx context.Context, key string) error {
	name := s.prefix + key // a copy, because the goroutine can outlive this call
	info, err := wait.Call(ctx, func() (string, error) { return s.askNode(ctx, name) })
	switch {
	case err != nil:
		return fmt.Errorf("retry/redis: cannot ask whether the server has evicted keys, which needs INFO or Config.AllowEviction: %w", err)
	case strings.Contains(info, "evicted_keys:0"), strings.Contains(info, "maxmemory_policy:noeviction"):
		return nil
	case strings.Contains(info, "evicted_keys:"):
		return errEvicted
	}
	return errNoInfo
}

// askNode returns the INFO of the node that has a key.
func (s *Store) askNode(ctx context.Context, name string) (string, error) {
	switch client := s.client.(type) {
	case *goredis.Client:
		return client.Info(ctx).Result()
	case *goredis.ClusterClient:
		return askNodeOfCluster(ctx, client, name)
	}
	return "", fmt.Errorf("the script got no such INFO, and a %T cannot ask the node of a key", s.client)
}

// askNodeOfCluster also reads the key, because the client's map of the slots can be old. A node that no longer
// has the key then answers with an error.
func askNodeOfCluster(ctx context.Context, client *goredis.ClusterClient, name string) (string, error) {
	node, err := client.MasterForKey(ctx, name)
	if err != nil {
		return "", err
	}
	pipeline := node.Pipeline()
	pipeline.Get(ctx, name)
	info := pipeline.Info(ctx)
	if _, err := pipeline.Exec(ctx); err != nil && !errors.Is(err, goredis.Nil) {
		return "", err
	}
	return info.Result()
}
