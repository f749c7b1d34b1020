package behaviour

// This file has the families of a cache whose members are away, down or idle.

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/parley-go/parley/cache"
)

// announceCacheMembers gives a list to the caches in it, one after the other.
func announceCacheMembers(c *cluster, members []string, pause time.Duration) {
	for _, p := range c.running(members) {
		if err := cacheOf(p).SetMembers(members); err != nil {
			panic(err)
		}
		time.Sleep(pause)
	}
}

// readCaches reads the keys from first to last-1 on each of the nodes, and returns the number of old answers.
func readCaches(c *cluster, source *cacheSource, nodes []string, first, last int) (old int) {
	var mu sync.Mutex
	var readers sync.WaitGroup
	for _, p := range c.running(nodes) {
		for k := first; k < last; k++ {
			readers.Go(func() {
				item, err := cacheOf(p).Get(p.ctx, strconv.Itoa(k))
				mu.Lock()
				defer mu.Unlock()
				if err == nil && versionOfItem(item) < source.versions[k].Load() {
					old++
				}
			})
		}
	}
	readers.Wait()
	return old
}

// The family cache/absence removes one member for a while. Meanwhile a node invalidates keys, and may
// restart. Afterwards no old value should be left, and the other nodes should have their other keys.
func TestCacheAbsence(t *testing.T) {
	clusters(t, "cache/absence", 60, func(c *cluster) {
		c.members = c.name("n", pick(c.situation, 3, 3, 3, 4, c.between(5, 8)))
		away, present := c.members[0], c.members[1:]
		isCutOff := c.chance(0.5)
		writer, restarts := present[0], pick(c.situation, 0, 1, 1, 2)
		if isCutOff && c.chance(0.5) {
			writer, restarts = away, 0
		}
		changed, steady, reads := c.size(4, 40), 30, pick(c.situation, 1, 17) // 17 reads make a key hot
		length, pause := c.span(time.Second, 20*time.Second), c.span(time.Millisecond, 300*time.Millisecond)
		c.say("%d members; %s is removed for %v", len(c.members), away, length)
		if isCutOff {
			c.say("it is cut off and alone in its list")
		} else {
			c.say("it stalls and keeps its list")
		}
		c.say("%s invalidates %d keys that were read %d times, and restarts %d times", writer, changed, reads, restarts)
		c.say("the lists change %v apart", pause)

		source := newCacheSource(c, changed+steady)
		members := c.members
		c.start(func(p *process) { startCache(p, cache.Config{Load: source.load, TTL: time.Hour}, members) })
		time.Sleep(3 * time.Second)
		for range reads {
			readCaches(c, source, c.members, 0, changed)
		}
		readCaches(c, source, present[:1], changed, changed+steady)

		if isCutOff {
			c.w.Partition([]string{away}, present)
			announceCacheMembers(c, []string{away}, pause)
		} else {
			c.w.Pause(away)
		}
		members = present
		announceCacheMembers(c, present, pause)
		var keys []string
		for k := range changed {
			source.versions[k].Add(1)
			keys = append(keys, strconv.Itoa(k))
		}
		for range 10 { // a message may be lost
			if cacheOf(c.via([]string{writer}, 0)).Invalidate(context.Background(), keys...) == nil {
				break
			}
			time.Sleep(time.Second)
		}
		for range restarts {
			announceCacheMembers(c, present[1:], pause)
			c.restart(writer, false, false, length/4)
			announceCacheMembers(c, present, pause)
		}
		time.Sleep(length)

		c.w.Resume(away)
		c.w.Heal()
		var lists sync.WaitGroup
		lists.Go(func() { announceCacheMembers(c, c.members, pause) })
		for range 5 {
			readCaches(c, source, c.members, 0, changed)
			time.Sleep(pause)
		}
		lists.Wait()
		time.Sleep(10 * time.Second)
		c.cost("old_after_return", float64(readCaches(c, source, c.members, 0, changed)))
		readCaches(c, source, present[:1], changed, changed+steady)
	})
}

// The family cache/backlog invalidates single keys while a member is down that has missed many.
func TestCacheBacklog(t *testing.T) {
	clusters(t, "cache/backlog", 30, func(c *cluster) {
		c.members = c.name("n", c.between(2, 5))
		backlog, calls := pick(c.situation, c.size(1, 100), c.size(1000, 40_000), c.size(5000, 25_000)), c.between(10, 30)
		fault := pick(c.situation, "has crashed", "is cut off", "is new and does not answer yet")
		c.say("%d members; one %s, and misses %d keys; then %d invalidations of one key", len(c.members), fault, backlog, calls)

		source := newCacheSource(c, 1)
		c.start(func(p *process) { startCache(p, cache.Config{Load: source.load, TTL: time.Hour}, c.members) })
		down, others := c.members[0], c.members[1:]
		writer := cacheOf(c.via(others, 0))
		if fault == "is cut off" {
			c.w.Partition([]string{down}, others)
		} else {
			c.stop(down, false)
		}
		if fault == "is new and does not answer yet" {
			announceCacheMembers(c, others, 0)
		}
		keys := make([]string, backlog)
		for i := range keys {
			keys[i] = fmt.Sprint("user:", i)
		}
		c.try("invalidate_many", func() error { return writer.Invalidate(context.Background(), keys...) })
		announceCacheMembers(c, c.members, 0)
		time.Sleep(5 * time.Second)

		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for i := range calls {
			c.try("invalidate", func() error { return writer.Invalidate(context.Background(), fmt.Sprint("order:", i)) })
		}
		runtime.ReadMemStats(&after)
		// The unit leaves room for the checks of the members, which run meanwhile.
		c.cost("invalidate_allocates_10_kb", float64(after.TotalAlloc-before.TotalAlloc)/float64(calls)/10_000)
	})
}

// timeUntilNamed returns how long it takes until each of some caches names each of the others as
// unreachable, and 15 s at most.
func timeUntilNamed(c *cluster, nodes, others []string) float64 {
	began := time.Now()
	for _, p := range c.running(nodes) {
		isUnnamed := func(name string) bool { return cacheOf(p).Stats().Unreachable[name] == "" }
		for slices.ContainsFunc(others, isUnnamed) && time.Since(began) < 15*time.Second {
			time.Sleep(100 * time.Millisecond)
		}
	}
	return ms(time.Since(began))
}

// The family cache/idle has no reads. It counts the calls between the members, and then measures how
// long it takes until Stats names the members that a fault has made unreachable.
func TestCacheIdle(t *testing.T) {
	clusters(t, "cache/idle", 40, func(c *cluster) {
		c.members = c.name("n", c.size(2, 24))
		size := len(c.members)
		fault := pick(c.situation, "one member is cut off", "one member crashes", "the cluster splits in halves", "one link is cut")
		order := slices.Clone(c.members)
		c.Shuffle(size, func(i, j int) { order[i], order[j] = order[j], order[i] })
		c.say("%d idle members; %s", size, fault)

		source := newCacheSource(c, 1)
		c.start(func(p *process) { startCache(p, cache.Config{Load: source.load}, c.members) })
		time.Sleep(3 * time.Second)
		const seconds = 6
		before := c.messages.Load()
		time.Sleep(seconds * time.Second)
		calls := float64(c.messages.Load() - before)
		c.cost("idle_messages", calls)
		c.cost("idle_messages_beyond_linear", max(0, calls-4*seconds*float64(size)))

		// The fault comes at any point between two checks.
		time.Sleep(time.Duration(c.Inner%15) * 100 * time.Millisecond)
		few, others := order[:1], order[1:]
		switch fault {
		case "the cluster splits in halves":
			few, others = order[:size/2], order[size/2:]
		case "one link is cut":
			others = order[1:2]
		}
		if fault == "one member crashes" {
			c.stop(few[0], false)
		} else {
			for _, a := range few {
				for _, b := range others {
					c.w.Cut(a, b)
					c.w.Cut(b, a)
				}
			}
		}
		var waiting sync.WaitGroup
		waiting.Go(func() { c.cost("names_the_others_ms", timeUntilNamed(c, few, others)) })
		c.cost("named_by_the_others_ms", timeUntilNamed(c, others, few))
		waiting.Wait()
	})
}
