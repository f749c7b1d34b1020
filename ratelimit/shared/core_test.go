package shared

import (
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ring"
)

// newTestOwnedKeys returns ownedKeys with a limit of 10 tokens a second and a burst of 20.
// Leases last for 800 ms, and expire after 900 ms.
func newTestOwnedKeys() *ownedKeys {
	return newOwnedKeys(&Config{Limit: ratelimit.Per(10, time.Second), Burst: 20, Lease: 800 * time.Millisecond, MaxKeys: 3, StartEmpty: true})
}

const (
	second = time.Second
	ms     = time.Millisecond
)

// later is a time at which every bucket is full.
const later = time.Hour

// wants returns a request for n tokens of the key "k".
func wants(sequence uint64, n int64) *request {
	return &request{incarnation: 1, sequence: sequence, key: "k", minimum: n, wanted: n}
}

func TestNewOwnerWaitsForOldLeases(t *testing.T) {
	o := newTestOwnedKeys()
	r := o.handleRequest(100*ms, 900*ms, "a", wants(1, 1), 1)
	require.Equal(t, response{status: statusNotReady, retryAfter: 800 * ms}, r)
	r = o.handleRequest(900*ms, 900*ms, "a", wants(2, 1), 1)
	require.Equal(t, response{status: statusGranted, retryAfter: 100 * ms, leaseFor: 800 * ms}, r, "the bucket is empty")
	r = o.handleRequest(1400*ms, 900*ms, "a", wants(3, 5), 1)
	require.EqualValues(t, 5, r.granted)
}

func TestLeasedTokensKeepTheirPlaceInTheBucket(t *testing.T) {
	o := newTestOwnedKeys()
	require.EqualValues(t, 20, o.handleRequest(later, 0, "a", wants(1, 20), 1).granted)
	// All 20 tokens may still be unused, so no tokens come back.
	r := o.handleRequest(later+800*ms, 0, "b", wants(1, 1), 1)
	require.Zero(t, r.granted)
	// The node reports that it holds 5 tokens. So it has used 15, which come back from now on.
	q := &request{incarnation: 1, sequence: 2, key: "k", held: 5}
	require.EqualValues(t, 5, o.handleRequest(later+800*ms, 0, "a", q, 1).kept)
	require.Zero(t, o.handleRequest(later+800*ms, 0, "b", wants(2, 1), 1).granted)
	require.EqualValues(t, 1, o.handleRequest(later+900*ms, 0, "b", wants(3, 1), 1).granted)
}

func TestExpiredLeaseCountsAsUsed(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(1, 20), 1)
	r := o.handleRequest(later+900*ms, 0, "b", wants(1, 20), 1)
	require.Zero(t, r.granted, "the bucket is empty, and begins to fill")
	require.Equal(t, 2*second, r.retryAfter)
	// The node can neither return nor keep tokens of an expired lease.
	r = o.handleRequest(later+1000*ms, 0, "a", &request{incarnation: 1, sequence: 2, key: "k", held: 10, returned: 10, wanted: 1, minimum: 1}, 1)
	require.Zero(t, r.kept)
	require.EqualValues(t, 1, r.granted)
	require.Zero(t, r.remaining)
}

func TestReturnedTokensAreAtMostTheLease(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(1, 4), 1)
	o.handleRequest(later, 0, "b", wants(1, 16), 1)
	r := o.handleRequest(later, 0, "a", &request{incarnation: 1, sequence: 2, key: "k", held: 3, returned: math.MaxInt32}, 1)
	require.EqualValues(t, 3, r.kept)
	require.EqualValues(t, 1, r.remaining)
	require.EqualValues(t, 0, o.handleRequest(later, 0, "c", &request{incarnation: 1, sequence: 1, key: "k", held: 3, returned: 3}, 1).kept, "c has no lease")
	require.EqualValues(t, 1, o.keys["k"].tokens)
}

func TestStaleRequests(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(7, 10), 1)
	stale := &request{incarnation: 1, sequence: 6, key: "k", returned: 5}
	require.Equal(t, statusStale, o.handleRequest(later, 0, "a", stale, 1).status)
	require.Equal(t, statusStale, o.handleRequest(later, 0, "a", wants(7, 10), 1).status, "the same request again")
	require.EqualValues(t, 10, o.keys["k"].tokens)
	require.EqualValues(t, 10, o.keys["k"].leased)
}

func TestRestartedNodeHasANewLease(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(5, 15), 1)
	q := wants(1, 10)
	q.incarnation = 2
	r := o.handleRequest(later, 0, "a", q, 1)
	require.Equal(t, statusGranted, r.status)
	require.Zero(t, r.granted, "only 5 tokens remain until the lease from before the restart expires")
	require.EqualValues(t, 5, r.remaining)
}

func TestNoTokensBelowTheMinimum(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(1, 18), 1)
	r := o.handleRequest(later, 0, "b", wants(1, 3), 1)
	require.Zero(t, r.granted, "b needs at least 3 tokens")
	require.EqualValues(t, 2, o.handleRequest(later, 0, "c", wants(1, 2), 1).granted)
	q := wants(2, 5)
	q.minimum = 1
	require.Zero(t, o.handleRequest(later, 0, "b", q, 1).granted)
}

func TestPrefetchIsAFairPart(t *testing.T) {
	o := newTestOwnedKeys()
	q := wants(1, 2)
	q.prefetch = 100
	require.EqualValues(t, 2+18/3, o.handleRequest(later, 0, "a", q, 3).granted)
	q = wants(1, 0)
	q.prefetch = 3
	require.EqualValues(t, 3, o.handleRequest(later, 0, "b", q, 3).granted)
}

func TestOwnerForgetsAKeyThatMovedAway(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(1, 5), 1)
	safe := later + second
	r := o.handleRequest(safe+100*ms, safe, "a", wants(2, 2), 1)
	require.Zero(t, r.granted, "another owner may have granted all tokens")
	require.EqualValues(t, 1, r.remaining)
}

func TestLimitedKeysAreNotForgotten(t *testing.T) {
	o := newTestOwnedKeys() // with a maximum of 3 keys
	key := func(i int) *request {
		return &request{incarnation: 1, sequence: uint64(i), key: fmt.Sprint(i), minimum: 20, wanted: 20}
	}
	for i := 1; i <= 3; i++ {
		require.EqualValues(t, 20, o.handleRequest(later, 0, "a", key(i), 1).granted)
	}
	now := later + 900*ms // the leases expire, and the buckets begin to fill
	require.Equal(t, statusFull, o.handleRequest(now, 0, "a", key(4), 1).status)
	for i := 1; i <= 3; i++ {
		q := key(i)
		q.sequence += 10
		require.Zero(t, o.handleRequest(now, 0, "a", q, 1).granted, "key %d is still limited", i)
	}
	now += 2 * second // the buckets are full
	require.EqualValues(t, 20, o.handleRequest(now, 0, "a", key(5), 1).granted)
	require.LessOrEqual(t, len(o.keys), 2, "each request removes full buckets")
}

func TestOwnedKeysIgnoreEarlierTimes(t *testing.T) {
	o := newTestOwnedKeys()
	o.handleRequest(later, 0, "a", wants(1, 20), 1)
	o.handleRequest(later, 0, "a", &request{incarnation: 1, sequence: 2, key: "k"}, 1)
	require.EqualValues(t, 5, o.handleRequest(later+500*ms, 0, "a", wants(3, 5), 1).granted)
	o.handleRequest(later+500*ms, 0, "a", &request{incarnation: 1, sequence: 4, key: "k"}, 1)
	require.Zero(t, o.handleRequest(later, 0, "a", wants(5, 1), 1).granted)
	require.Zero(t, o.handleRequest(later+500*ms, 0, "a", wants(6, 1), 1).granted)
}

func TestBucketIsExact(t *testing.T) {
	for _, test := range []struct {
		limit ratelimit.Limit
		step  time.Duration
		in    time.Duration
		want  int64
	}{
		{ratelimit.Per(1, time.Second), 7 * ms, 70 * second, 70},
		{ratelimit.Per(7, time.Second), time.Millisecond, 3 * second, 21},
		{ratelimit.Per(7_000_000, time.Second), 97, 97 * ms, 679_000},
		{ratelimit.Per(1_000_000_000, time.Second), 1, 1000, 1000},
		{ratelimit.Per(1000, time.Nanosecond), 3, 3000, 3_000_000},
		{ratelimit.Per(1, 365*24*time.Hour), 24 * time.Hour, 730 * 24 * time.Hour, 2},
	} {
		b, r := bucket{}, rateOf(test.limit, 1)
		for now := time.Duration(0); now <= test.in; now += test.step {
			b.fill(now, r, math.MaxInt32)
		}
		require.Equal(t, test.want, b.tokens, "%v, filled every %v", test.limit, test.step)
	}
}

func TestBucketTimeUntil(t *testing.T) {
	r := rateOf(ratelimit.Per(3, time.Second), 1)
	b := bucket{}
	require.Equal(t, 333_333_334*time.Nanosecond, b.timeUntil(1, r))
	b.fill(100*ms, r, 10)
	require.Equal(t, 233_333_334*time.Nanosecond, b.timeUntil(1, r))
	b.fill(2*second, r, 5)
	require.Zero(t, b.timeUntil(5, r))
	require.Equal(t, time.Duration(math.MaxInt64), rateOf(ratelimit.Per(1, 365*24*time.Hour), 1<<20).timeFor(math.MaxInt32, 0))
}

func newTestOwnership(t *testing.T, names ...string) (*ownership, *ring.Ring) {
	t.Helper()
	r, err := ring.New(ring.Config{})
	require.NoError(t, err)
	for _, name := range names {
		require.NoError(t, r.Add(ring.Node{Name: name}))
	}
	c := &Config{Limit: ratelimit.Per(10, time.Second), Burst: 20, Lease: 800 * ms}
	return newOwnership("a", c, r.Snapshot()), r
}

// keyOwnedBy returns a key with the given owner.
func keyOwnedBy(t *testing.T, r *ring.Ring, owner string) string {
	t.Helper()
	for i := range 1000 {
		if name, _ := r.Owner(fmt.Sprint(i)); name == owner {
			return fmt.Sprint(i)
		}
	}
	t.Fatal("no key is owned by " + owner)
	return ""
}

func TestOnlyMovedKeysWait(t *testing.T) {
	o, r := newTestOwnership(t, "a", "b")
	mine, moved := keyOwnedBy(t, r, "a"), keyOwnedBy(t, r, "b")
	require.Equal(t, 900*ms, o.readyAt(mine), "all keys wait after a start")
	r.Remove("b")
	o.update(10*second, r.Snapshot())
	require.Equal(t, 900*ms, o.readyAt(mine))
	require.Equal(t, 10*second+900*ms, o.readyAt(moved))
	o.update(11*second, r.Snapshot())
	require.Equal(t, 10*second+900*ms, o.readyAt(moved), "the ring has not changed")

	// b was back for a moment, and may have granted tokens.
	require.NoError(t, r.Add(ring.Node{Name: "b"}))
	o.update(20*second, r.Snapshot())
	r.Remove("b")
	o.update(21*second, r.Snapshot())
	require.Equal(t, 21*second+900*ms, o.readyAt(moved))
}

// While a process is paused, its node can lose a key and get it back. The ring then looks as it
// did before.
func TestOwnerWaitsIfItMissedAVersionOfTheRing(t *testing.T) {
	for _, test := range []struct {
		paused  time.Duration
		readyAt time.Duration
	}{
		{799 * ms, 900 * ms}, // the other owner had to wait for longer
		{800 * ms, 10*second + 800*ms + 900*ms},
	} {
		o, r := newTestOwnership(t, "a", "b")
		mine := keyOwnedBy(t, r, "a")
		o.update(10*second, r.Snapshot())
		r.Remove("a")
		require.NoError(t, r.Add(ring.Node{Name: "a"}))
		now := 10*second + test.paused
		o.update(now, r.Snapshot())
		require.Equal(t, test.readyAt, o.readyAt(mine), "paused for %v", test.paused)
	}
	// A single change can always be recorded, however late.
	o, r := newTestOwnership(t, "a", "b")
	mine := keyOwnedBy(t, r, "a")
	require.NoError(t, r.Add(ring.Node{Name: "c"}))
	r.Remove("b")
	o.update(700*ms, r.Snapshot())
	require.NoError(t, r.Add(ring.Node{Name: "b"}))
	o.update(10*second, r.Snapshot())
	require.Equal(t, 900*ms, o.readyAt(mine))
}

func TestOwnershipKeepsFewRings(t *testing.T) {
	o, r := newTestOwnership(t, "a", "b")
	mine := keyOwnedBy(t, r, "a")
	now := 10 * second
	for i := range 100 {
		now += 10 * second // until all buckets are full
		require.NoError(t, r.Add(ring.Node{Name: fmt.Sprint("n", i)}))
		o.update(now, r.Snapshot())
		require.LessOrEqual(t, len(o.rings), 2)
	}
	for i := range 100 {
		now += ms
		r.Remove(fmt.Sprint("n", i))
		o.update(now, r.Snapshot())
		require.LessOrEqual(t, len(o.rings), maxRings)
	}
	require.Greater(t, o.readyAt(mine), now, "after too many changes, all keys wait")
}

func TestRepeatedReturnCountsOnce(t *testing.T) {
	for _, order := range [][]int{{0, 1}, {1, 0}} {
		o, k := newTestOwnedKeys(), &leasedKey{key: "k"}
		r := o.handleRequest(later, 0, "a", wants(1, 20), 1)
		k.handleGrant(later, later, wants(1, 20), &r)
		require.Equal(t, taken, k.take(later, 15))
		end := k.expiresAt
		require.Equal(t, askOwner, k.take(end, 1))
		messages := []request{{key: "k", returned: k.returnUnused(end, second)}}
		k.addWaiter(1)
		messages = append(messages, k.newRequest(end, o.lease, o.burst))
		for _, i := range order {
			messages[i].incarnation, messages[i].sequence = 1, uint64(2+i)
			o.handleRequest(end, 0, "a", &messages[i], 1)
		}
		require.EqualValues(t, 5, o.keys["k"].tokens+o.keys["k"].leased, "order %v", order)
	}
}
