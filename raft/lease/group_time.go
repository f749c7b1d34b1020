package lease

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// The time of the group is the median of the wall clocks of its voters. So a minority of wrong
// clocks, even with that of the leader, neither starts a slot early nor delays it.

const (
	// clockService is the service at which a member tells its wall clock to other members.
	clockService = "lease.clock"
	// clockTolerance is how much two clocks may differ and still agree.
	clockTolerance = 2 * time.Second
	// maxClockWait limits the wait for a voter's answer, and the age of a measurement.
	maxClockWait = 2 * time.Second
)

// A groupTime is the time of the group at one moment.
type groupTime struct {
	now time.Time
	// No clock of some majority is later than limit, within clockTolerance. It is zero if no
	// majority has answered, as in a group whose other voters run a release without clockService.
	limit time.Time
}

func (t groupTime) add(d time.Duration) groupTime {
	t.now = t.now.Add(d)
	if !t.limit.IsZero() {
		t.limit = t.limit.Add(d)
	}
	return t
}

// A groupClock measures the time of the group.
type groupClock struct {
	transport transport.Transport
	local     func() moment
	timeout   time.Duration // also the time for which a measurement is used

	lock       chan struct{} // a mutex for the fields below; sending a value locks it
	measured   groupTime
	measuredAt moment
}

func newGroupClock(t transport.Transport, local func() moment, ttl time.Duration) *groupClock {
	return &groupClock{transport: t, local: local, timeout: min(ttl/10, maxClockWait), lock: make(chan struct{}, 1)}
}

// read returns the time of the group. It asks the voters unless it has just done so.
func (c *groupClock) read(ctx context.Context, voters func() []string) groupTime {
	c.lock <- struct{}{}
	defer func() { <-c.lock }()
	if c.measured.now.IsZero() || c.local().since(c.measuredAt) >= c.timeout {
		start := c.local()
		measured := c.measure(ctx, voters(), start)
		c.measuredAt = c.local()
		c.measured = measured.add(c.measuredAt.monotonic - start.monotonic)
	}
	return c.measured.add(c.local().monotonic - c.measuredAt.monotonic)
}

// measure returns the time of the group at start. It returns the local time as soon as a majority
// agrees with it, so a voter that is down delays the result only if some clock is wrong.
func (c *groupClock) measure(ctx context.Context, voters []string, start moment) groupTime {
	readings, confirmed := c.compare(ctx, voters, start)
	if confirmed {
		return groupTime{now: start.wall, limit: start.wall}
	}
	if len(readings) == 0 {
		return groupTime{now: start.wall}
	}
	if len(readings) < len(voters) { // another voter may reach the silent ones
		if t := c.askForConfirmedClock(ctx, readings, start); !t.IsZero() {
			return groupTime{now: t, limit: t}
		}
	}
	times := slices.SortedFunc(maps.Values(readings), time.Time.Compare)
	t := groupTime{now: times[(len(times)-1)/2]} // of two medians the earlier one, which starts no slot early
	if majority := len(voters)/2 + 1; len(times) >= majority {
		t.limit = times[majority-1]
	}
	return t
}

// compare reads the clocks of the voters, until a majority agrees with the local one.
func (c *groupClock) compare(ctx context.Context, voters []string, start moment) (readings map[string]time.Time, confirmed bool) {
	var calls sync.WaitGroup
	defer calls.Wait()
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	type answer struct {
		voter   string
		reading time.Time
	}
	answers := make(chan answer, len(voters))
	for _, voter := range voters {
		calls.Go(func() { answers <- answer{voter, c.ask(ctx, voter, start)} })
	}
	readings = map[string]time.Time{}
	agreeing, majority := 0, len(voters)/2+1
	for range voters {
		a := <-answers
		if a.reading.IsZero() {
			continue
		}
		readings[a.voter] = a.reading
		if a.reading.Sub(start.wall).Abs() <= clockTolerance {
			agreeing++
		}
		if agreeing == majority {
			return readings, true
		}
	}
	return readings, false
}

// askForConfirmedClock returns the reading of a voter that differs from the local clock and finds a
// majority that agrees with its own. It returns the zero time if none does within the timeout.
func (c *groupClock) askForConfirmedClock(ctx context.Context, readings map[string]time.Time, start moment) time.Time {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	for _, voter := range slices.Sorted(maps.Keys(readings)) {
		if readings[voter].Sub(start.wall).Abs() <= clockTolerance {
			continue
		}
		if _, err := c.transport.Call(ctx, voter, clockService, []byte{confirmClock}); err == nil {
			return readings[voter]
		}
	}
	return time.Time{}
}

// ask returns what the clock of a voter has shown at start, or the zero time without an answer.
func (c *groupClock) ask(ctx context.Context, voter string, start moment) time.Time {
	if voter == c.transport.Local() {
		return start.wall
	}
	answer, err := c.transport.Call(ctx, voter, clockService, nil)
	var reading clockReading
	if err != nil || reading.decode(answer) != nil {
		return time.Time{}
	}
	roundTrip := c.local().monotonic - start.monotonic
	return time.Unix(0, int64(reading)).Add(-roundTrip / 2)
}

// serve answers the members of the group until stop is called.
func (c *groupClock) serve(members func() raft.Membership) (stop func()) {
	return c.transport.Serve(clockService, func(ctx context.Context, from string, request []byte) ([]byte, error) {
		m := members()
		if !m.Contains(from) {
			return nil, fmt.Errorf("%w: node %q is not a member of the group of the leases", transport.ErrDenied, from)
		}
		if len(request) > 0 && request[0] == confirmClock {
			if _, confirmed := c.compare(ctx, m.Voters, c.local()); !confirmed {
				return nil, errClockNotConfirmed
			}
		}
		reading := clockReading(c.local().wall.UnixNano())
		return reading.append(nil), nil
	})
}

// A request of clockService is empty, or is the byte confirmClock. After that byte, the member answers
// only if the clocks of a majority agree with its own.
const confirmClock = 1

var errClockNotConfirmed = errors.New("lease: no majority of the voters agrees with the clock of this node")

// A clockReading is the answer of clockService, in Unix nanoseconds.
type clockReading int64

func (r *clockReading) code(c *codec.Codec) {
	c.Format(format3, format3)
	codec.Int(c, r)
}

func (r *clockReading) append(b []byte) []byte { return codec.Append(b, r.code) }

func (r *clockReading) decode(b []byte) error {
	c := codec.Decoder(b)
	r.code(c)
	return checkDecoded(c, "clock reading", format3)
}
