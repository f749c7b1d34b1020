package kafka

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"
)

// shuffleFor is how long the order of the partitions is random after a quota has let nothing through
// for stallAfter. A batch that never fits the quota would otherwise stay first, and stop all others.
const shuffleFor = 10 * time.Minute

// A turn has the serial numbers of the latest batch of a partition, and of its response.
type turn struct{ response, batch uint64 }

// compare puts the earlier response first. Within a response it prefers the later partition, which
// has had only the room that the others left.
func (a turn) compare(b turn) int {
	return cmp.Or(cmp.Compare(a.response, b.response), cmp.Compare(b.batch, a.batch))
}

// orderFetch is a kgo.PreferLagFn. Under a quota, it puts the partitions first that have waited longest.
//
// Kafka does that itself in a fetch session, but the client gives up sessions if its first fetch is
// throttled. The client's own rotation also counts refused fetches, so the same partition can be
// first in each one that passes.
func (t *throttler) orderFetch(_ map[string]map[int32]int64, _ []string, prior map[string][]int32) ([]string, map[string][]int32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ids := prior[t.topic]
	if len(ids) < 2 {
		return nil, nil
	}
	b := t.brokers[t.senderOf(ids[0])]
	if !b.hasRecentThrottle() {
		return nil, nil
	}
	ids = slices.Clone(ids)
	if time.Now().Before(b.shuffleUntil) {
		rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	} else {
		slices.SortStableFunc(ids, func(x, y int32) int { return t.partitions[x].turn.compare(t.partitions[y].turn) })
	}
	return nil, map[string][]int32{t.topic: ids}
}
