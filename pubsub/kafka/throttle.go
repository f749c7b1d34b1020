package kafka

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var errThrottled = errors.New("a quota throttles the fetches")

// A throttler keeps fetches and dead letters away from the client while a broker enforces a quota.
// The client would wait with them in its one queue for that broker, in front of commits and heartbeats.
// It pauses a partition while the window asks for that, or while the broker that serves it throttles.
//
// Commits still wait for a throttle in two cases. If kgo.Rack has moved the reading of a partition to a
// follower, senderOf does not know that until the follower has sent a record of it. If a broker adds the
// throttle to a response with records, as Redpanda does, the pause ends, and commits wait behind the next fetch.
type throttler struct {
	topic   string
	logger  *slog.Logger
	client  *kgo.Client // set before the first partition is assigned
	logOnce sync.Once

	mu           sync.Mutex
	brokers      map[int32]brokerThrottle
	partitions   map[int32]fetchState // all that were ever assigned
	produceAfter time.Time
	serial       uint64 // counts the responses to fetches, and their batches
}

type brokerThrottle struct {
	// A throttle follows its response at once, and does not name it.
	hasAnsweredFetch, hasAnsweredProduce bool

	until        time.Time // the end of the latest throttle of a fetch
	noDataSince  time.Time // the first throttle after the latest batch, or zero
	shuffleUntil time.Time
	response     uint64 // the serial number of the latest response to a fetch
}

func (b brokerThrottle) hasRecentThrottle() bool { return time.Since(b.until) < stallAfter }

type fetchState struct {
	wantsPause, paused bool
	leader, sender     int32 // at the latest batch; they differ if a follower has sent it
	turn               turn
}

func newThrottler(topic string, logger *slog.Logger) *throttler {
	return &throttler{topic: topic, logger: logger, brokers: map[int32]brokerThrottle{}, partitions: map[int32]fetchState{}}
}

// close leaves the remaining timers nothing to resume.
func (t *throttler) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	clear(t.partitions)
}

// OnBrokerRead implements kgo.HookBrokerRead.
func (t *throttler) OnBrokerRead(broker kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	isFetch, isProduce := key == kmsg.Fetch.Int16(), key == kmsg.Produce.Int16()
	if !isFetch && !isProduce {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	b := t.brokers[broker.NodeID]
	b.hasAnsweredFetch, b.hasAnsweredProduce = isFetch, isProduce
	if isFetch {
		t.serial++
		b.response = t.serial
	}
	t.brokers[broker.NodeID] = b
}

// OnBrokerThrottle implements kgo.HookBrokerThrottle. A response accounts for one throttle at most,
// so that throttled commits cannot keep a partition paused.
func (t *throttler) OnBrokerThrottle(broker kgo.BrokerMetadata, d time.Duration, clientWaits bool) {
	t.logOnce.Do(func() {
		t.logger.Warn("kafka: a quota slows the consumer; further throttles are not logged", "broker", broker.NodeID, "throttle", d)
	})
	if !clientWaits {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	until, b := now.Add(d), t.brokers[broker.NodeID]
	if b.hasAnsweredProduce && until.After(t.produceAfter) {
		t.produceAfter = until
	}
	if b.hasAnsweredFetch && until.After(b.until) {
		if b.noDataSince.IsZero() || now.Sub(b.until) >= stallAfter {
			b.noDataSince = now
		}
		if until.Sub(b.noDataSince) >= stallAfter {
			b.shuffleUntil = until.Add(shuffleFor)
		}
		b.until = until
		time.AfterFunc(d, t.endThrottle)
	}
	b.hasAnsweredFetch, b.hasAnsweredProduce = false, false
	t.brokers[broker.NodeID] = b
	t.updateAll()
}

func (t *throttler) endThrottle() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.updateAll()
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead. Apache Kafka sends no records with a throttle.
// If a broker does, the pause ends, because the client discards the records of paused partitions.
func (t *throttler) OnFetchBatchRead(broker kgo.BrokerMetadata, _ string, id int32, _ kgo.FetchBatchMetrics) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partitions[id]
	p.leader, p.sender = t.leaderOf(id), broker.NodeID
	t.serial++
	p.turn = turn{response: t.brokers[broker.NodeID].response, batch: t.serial}
	t.partitions[id] = p
	if b := t.brokers[broker.NodeID]; !b.noDataSince.IsZero() {
		b.until, b.noDataSince = time.Now(), time.Time{}
		t.brokers[broker.NodeID] = b
		t.updateAll()
	}
}

// setPause takes what the window asks for.
func (t *throttler) setPause(id int32, paused bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p := t.partitions[id]
	p.wantsPause = paused
	t.partitions[id] = p
	t.update(id)
}

func (t *throttler) updateAll() { t.update(slices.Collect(maps.Keys(t.partitions))...) }

// update resumes partitions in one call, or the first would get a fetch and the quota for itself.
func (t *throttler) update(ids ...int32) {
	var pause, resume []int32
	now := time.Now()
	for _, id := range ids {
		p := t.partitions[id]
		wasPaused := p.paused
		p.paused = p.wantsPause || now.Before(t.brokers[t.senderOf(id)].until)
		t.partitions[id] = p
		switch {
		case p.paused && !wasPaused:
			pause = append(pause, id)
		case wasPaused && !p.paused:
			resume = append(resume, id)
		}
	}
	if len(pause) > 0 {
		t.client.PauseFetchPartitions(map[string][]int32{t.topic: pause})
	}
	if len(resume) > 0 {
		t.client.ResumeFetchPartitions(map[string][]int32{t.topic: resume})
	}
}

func (t *throttler) leaderOf(id int32) int32 {
	leader, _, _ := t.client.PartitionLeader(t.topic, id) // -1 if it is unknown
	return leader
}

// senderOf returns the broker that has sent a partition's latest batch under its present leader,
// and otherwise that leader.
func (t *throttler) senderOf(id int32) int32 {
	leader := t.leaderOf(id)
	if p := t.partitions[id]; p.leader == leader {
		return p.sender
	}
	return leader
}

// produceDelay returns how long dead letters must wait.
func (t *throttler) produceDelay() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Until(t.produceAfter)
}

// isThrottling reports whether a fetch from a broker would have to wait.
func (t *throttler) isThrottling(broker int32) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Now().Before(t.brokers[broker].until)
}

// explainStall reports whether a quota has recently slowed a partition. That is an error only if
// its broker has long sent no record of any partition.
func (t *throttler) explainStall(id int32) (isSlowed bool, _ error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	sender := t.senderOf(id)
	b := t.brokers[sender]
	isSlowed = b.hasRecentThrottle()
	if isSlowed && !b.noDataSince.IsZero() && time.Since(b.noDataSince) >= stallAfter {
		return true, fmt.Errorf("%w, and broker %d has sent no record for %v", errThrottled, sender, stallAfter)
	}
	return isSlowed, nil
}
