package partitions

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/cache"
	"github.com/parley-go/parley/gossip"
)

func TestCaches(t *testing.T) {
	eachPattern(t, func(r *run) {
		db := new(database)
		var nodes []cacheNode
		var clusters []*gossip.Cluster
		for place := range r.names {
			n := r.startCacheNode(place, db)
			nodes, clusters = append(nodes, n), append(clusters, n.cluster)
		}
		time.Sleep(10 * time.Second)
		for _, n := range nodes {
			n.keepReading(r, db)
			n.keepWriting(r, db)
		}
		r.watchQuorums(clusters)
		r.breakLinks()

		r.checkMembersHaveHealed(clusters)
		for _, n := range nodes {
			if err := n.cache.Invalidate(r.ctx, "0"); err != nil || !n.isReady() {
				r.violate(allHeals, n.place, "cannot reach %v, and Invalidate returns %v", n.cache.Stats().Unreachable, err)
			}
		}
	})
}

const keys = 10

// A database has a version for each key, and knows the latest one whose Invalidate has succeeded.
type database struct {
	mu                    sync.Mutex
	versions, invalidated [keys]int
}

func (d *database) load(_ context.Context, key string) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return []byte(strconv.Itoa(d.versions[must(strconv.Atoi(key))])), nil
}

func (d *database) write(key int) (version int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.versions[key]++
	return d.versions[key]
}

func (d *database) markInvalidated(key, version int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.invalidated[key] = max(d.invalidated[key], version)
}

func (d *database) oldestAllowed(key int) int {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.invalidated[key]
}

// A cacheNode has the members and the readiness check of the example of Cache.SetMembers.
type cacheNode struct {
	place   int
	cache   *cache.Cache
	cluster *gossip.Cluster
}

func (r *run) startCacheNode(place int, db *database) cacheNode {
	t := r.Join(r.names[place])
	c := must(cache.Start(cache.Config{Transport: t, Members: []string{t.Local()}, Load: db.load, TTL: time.Hour}))
	cluster := must(gossip.Start(gossip.Config{Transport: t, Seeds: slices.Sorted(slices.Values(r.names))[:2]}))
	r.tasks.Go(func() {
		defer c.Close()
		defer cluster.Close()
		for members := range cluster.Views(r.ctx, "") {
			var names []string
			for _, m := range members {
				names = append(names, m.Name)
			}
			if err := c.SetMembers(names); err != nil {
				r.T().Error(err)
			}
		}
	})
	return cacheNode{place, c, cluster}
}

func (n cacheNode) isReady() bool { return n.cluster.CheckReady(context.Background()) == nil }

// keepReading lets the stale reads of a ready node span at most noticeTime.
func (n cacheNode) keepReading(r *run, db *database) {
	dice := r.Rand("reads", r.names[n.place])
	var firstStale time.Time
	r.repeat(100*time.Millisecond, func() {
		key := dice.IntN(keys)
		wasReady, oldest := n.isReady(), db.oldestAllowed(key)
		item, err := n.cache.Get(r.ctx, strconv.Itoa(key))
		if err != nil || !wasReady || must(strconv.Atoi(string(item.Value))) >= oldest {
			return
		}
		if firstStale.IsZero() {
			firstStale = time.Now()
		}
		if time.Since(firstStale) > noticeTime {
			r.violate(readyIsFresh, n.place, "returns version %s instead of %d, %v after its first stale read", item.Value, oldest, time.Since(firstStale))
		}
	})
}

// keepWriting writes while the node is ready, because only then does a load balancer send it requests.
func (n cacheNode) keepWriting(r *run, db *database) {
	dice := r.Rand("writes", r.names[n.place])
	r.repeat(500*time.Millisecond, func() {
		if !n.isReady() {
			return
		}
		key := dice.IntN(keys)
		version := db.write(key)
		if n.cache.Invalidate(r.ctx, strconv.Itoa(key)) == nil {
			db.markInvalidated(key, version)
		}
	})
}
