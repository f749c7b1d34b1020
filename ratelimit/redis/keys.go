package redis

import (
	"context"
	"crypto/sha256"
	"fmt"
	"strings"
)

const (
	// maxPlainKey is the longest key of a user that is stored as it is, in bytes.
	maxPlainKey = 1024
	// reserved is in every name that this package derives from a key, and in no other name.
	reserved = "#parley:"
)

// limitID identifies a limit on the Redis server. c has its defaults.
func limitID(c Config) string {
	identity := fmt.Appendf(nil, "%x %x", c.Prefix, c.Name)
	if c.Name == defaultName && c.Prefix == defaultPrefix(defaultName) {
		identity = fmt.Appendf(identity, " %d %d %d", c.Limit.Events, c.Limit.Period, c.Burst)
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(identity))
}

const defaultName = "default"

func defaultPrefix(name string) string { return "ratelimit:" + name + ":" }

// scriptKeys returns the KEYS of take.lua for one call of Take. All begin with the prefix,
// and all are in the same slot of a cluster.
func (s *Store) scriptKeys(name, takeID string) []string {
	bucket, derived := namesOf(s.config.Prefix, name)
	return []string{bucket, derived + "owner", derived + "bucket:" + s.id, derived + "take:" + takeID}
}

// scriptKeys returns the KEYS of window.lua, like those of a Store.
func (w *Window) scriptKeys(name, takeID string) []string {
	_, derived := namesOf(w.config.Prefix, name)
	return []string{derived + w.suffix, derived + "take:" + takeID}
}

// namesOf returns the name of a key's bucket, and the beginning of all other names for that key.
// name is the prefix and the key.
func namesOf(prefix, name string) (bucket, derived string) {
	bucket, key := name, name[len(prefix):]
	tag, ok := sameSlot(bucket)
	if !ok || len(key) > maxPlainKey || strings.Contains(bucket, reserved) {
		bucket, tag = fmt.Sprintf("%s%s{%x}", prefix, reserved, sha256.Sum256([]byte(key))), ""
	}
	return bucket, bucket + reserved + tag
}

// unhashedBucket returns the value that releases 1 and 2, which hash no keys, have left for a
// bucket, or "". take.lua cannot read it, because it is in another slot of a cluster.
func (s *Store) unhashedBucket(ctx context.Context, name, bucket string) (string, error) {
	if name == bucket || strings.Contains(name, reserved) {
		return "", nil
	}
	return s.get(ctx, name)
}

// get returns the value of a key, or "" if there is none.
func (s *Store) get(ctx context.Context, name string) (string, error) {
	return s.client.Eval(ctx, "return redis.call('GET', KEYS[1]) or ''", []string{name}).Text()
}

// sameSlot returns the hash tag that keeps a longer name in the cluster slot of the name it
// begins with. There is no such tag if the name has stray braces.
func sameSlot(name string) (tag string, ok bool) {
	if _, rest, _ := strings.Cut(name, "{"); strings.Index(rest, "}") > 0 {
		return "", true // the name has a tag already
	}
	return "{" + name + "}", !strings.ContainsAny(name, "{}")
}
