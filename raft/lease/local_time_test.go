package lease_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
)

// The dates are in the past, so that new zone data does not change them. The file of the Example imports
// that data.
var clockChanges = []struct {
	name, zone string
	slots      []string // of the day before the change, of that day, and of the next
}{
	{"missing in Berlin", "Europe/Berlin", []string{"2024-03-30 02:30 +0100", "2024-03-31 03:00 +0200", "2024-04-01 02:30 +0200"}},
	{"twice in Berlin", "Europe/Berlin", []string{"2024-10-26 02:30 +0200", "2024-10-27 02:30 +0200", "2024-10-28 02:30 +0100"}},
	{"missing in Sydney", "Australia/Sydney", []string{"2024-10-05 02:30 +1000", "2024-10-06 03:00 +1100", "2024-10-07 02:30 +1100"}},
	{"twice in Sydney", "Australia/Sydney", []string{"2024-04-06 02:30 +1100", "2024-04-07 02:30 +1100", "2024-04-08 02:30 +1000"}},
	{"missing in New York", "America/New_York", []string{"2024-03-09 02:30 -0500", "2024-03-10 03:00 -0400", "2024-03-11 02:30 -0400"}},
	{"after the repeated hour in New York", "America/New_York", []string{"2024-11-02 02:30 -0400", "2024-11-03 02:30 -0500", "2024-11-04 02:30 -0500"}},
	{"twice in Winnipeg", "America/Winnipeg", []string{"2005-10-29 02:30 -0500", "2005-10-30 02:30 -0500", "2005-10-31 02:30 -0600"}},
}

const slotLayout = "2006-01-02 15:04 -0700"

func TestDailyJobRunsOnceWhenTheClocksChange(t *testing.T) {
	for _, change := range clockChanges {
		t.Run(change.name, func(t *testing.T) {
			simulateDaily(t, change.zone, change.slots[0], func(d *dailyCluster) {
				slot := d.parse(change.slots[1])
				d.start("a", "b")
				// A replica that has held a lease is expensive to simulate, so each restarts soon after a run.
				d.restartAt(time.Now().Add(time.Minute), "a", "b")
				d.restartAt(slot.Add(-20*time.Minute), "a")
				d.restartAt(slot.Add(45*time.Minute), "a") // between the two 02:30s
				d.restartAt(slot.Add(70*time.Minute), "a", "b")
				advanceTo(d.parse(change.slots[2]).Add(time.Minute))
				d.requireRuns(change.slots, change.slots)
			})
		})
	}
}

func TestDailyJobRunsLateIfAllNodesMissItsSlot(t *testing.T) {
	for _, change := range clockChanges {
		t.Run(change.name, func(t *testing.T) {
			simulateDaily(t, change.zone, change.slots[0], func(d *dailyCluster) {
				slot := d.parse(change.slots[1])
				d.start("a", "b")
				advanceTo(time.Now().Add(time.Minute))
				d.stop("a", "b")
				late := slot.Add(45 * time.Minute) // a clock that was set back shows 02:15
				advanceTo(late)
				d.start("a", "b")
				advanceTo(slot.Add(70 * time.Minute))
				d.requireRuns(change.slots[:2], []string{change.slots[0], d.format(late)})
			})
		})
	}
}

func TestDailyJobGoesOnAfterAFailure(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error": func() error { return errors.New("the database is down") },
		"panic": func() error { panic("a bug") },
	} {
		t.Run(name, func(t *testing.T) {
			change := clockChanges[0]
			simulateDaily(t, change.zone, change.slots[0], func(d *dailyCluster) {
				d.work = fail
				advanceTo(d.parse(change.slots[1]).Add(-10 * time.Minute))
				late := d.format(time.Now())
				d.start("a")
				advanceTo(d.parse(change.slots[1]).Add(10 * time.Minute))
				d.requireRuns(change.slots[:2], []string{late, change.slots[1]})
			})
		})
	}
}

func TestDailyJobWaitsForTheTimeOfTheGroup(t *testing.T) {
	slot := time.Date(2024, time.March, 30, 2, 30, 0, 0, time.UTC)
	lease.Simulate(t, sim.Config{Start: slot}, func(t *testing.T, w *lease.World) {
		for _, voter := range []string{"a", "b", "c"} {
			w.SetClock(voter, -90*time.Second)
		}
		leases, err := lease.Connect(w.Join("worker"), "a", "b", "c")
		require.NoError(t, err)
		defer leases.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		var late time.Duration
		err = runDaily(ctx, leases, "report", time.UTC, func(context.Context, time.Time, lease.Token) error {
			late = time.Since(slot)
			cancel()
			return nil
		})
		require.ErrorIs(t, err, context.Canceled)
		require.Equal(t, time.Minute, late.Truncate(time.Minute))

		require.NoError(t, leases.Close())
		err = runDaily(t.Context(), leases, "report", time.UTC, func(context.Context, time.Time, lease.Token) error { return nil })
		require.ErrorIs(t, err, lease.ErrClosed)
	})
}

// A dailyCluster has one node that stores the leases, and replicas that call runDaily.
type dailyCluster struct {
	t       *testing.T
	zone    *time.Location
	network *mem.Network
	stops   map[string]func()
	work    func() error

	mu            sync.Mutex
	slots, starts []string // of each run of the job
}

// simulateDaily calls f in virtual time, at the moment of firstSlot.
func simulateDaily(t *testing.T, zoneName, firstSlot string, f func(d *dailyCluster)) {
	zone, err := time.LoadLocation(zoneName)
	require.NoError(t, err)
	synctest.Test(t, func(t *testing.T) {
		d := &dailyCluster{t: t, zone: zone, network: mem.NewNetwork(), stops: map[string]func(){}, work: func() error { return nil }}
		advanceTo(d.parse(firstSlot).Add(-time.Hour)) // for the first election
		transport, err := d.network.Join("store")
		require.NoError(t, err)
		defer transport.Close()
		host, err := raft.NewHost(raft.HostConfig{Transport: transport})
		require.NoError(t, err)
		defer host.Close()
		// The longest TTL gives the fewest heartbeats.
		store, err := lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{"store"}, TTL: time.Hour})
		require.NoError(t, err)
		defer store.Close()
		defer func() {
			for name := range d.stops {
				d.stop(name)
			}
		}()
		advanceTo(d.parse(firstSlot))
		f(d)
	})
}

// advanceTo moves the virtual time.
func advanceTo(moment time.Time) { time.Sleep(time.Until(moment)) }

func (d *dailyCluster) start(names ...string) {
	for _, name := range names {
		transport, err := d.network.Join(name)
		require.NoError(d.t, err)
		leases, err := lease.Connect(transport, "store")
		require.NoError(d.t, err)
		ctx, cancel := context.WithCancel(d.t.Context())
		result := make(chan error, 1)
		go func() { result <- runDaily(ctx, leases, "report", d.zone, d.job) }()
		d.stops[name] = func() {
			defer transport.Close()
			defer leases.Close()
			cancel()
			require.ErrorIs(d.t, <-result, context.Canceled)
		}
	}
}

func (d *dailyCluster) stop(names ...string) {
	for _, name := range names {
		stop := d.stops[name]
		delete(d.stops, name)
		stop()
	}
}

func (d *dailyCluster) restartAt(moment time.Time, names ...string) {
	advanceTo(moment)
	d.stop(names...)
	d.start(names...)
}

func (d *dailyCluster) job(_ context.Context, slot time.Time, _ lease.Token) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slots, d.starts = append(d.slots, d.format(slot)), append(d.starts, d.format(time.Now()))
	return d.work()
}

func (d *dailyCluster) requireRuns(slots, starts []string) {
	d.t.Helper()
	d.mu.Lock()
	defer d.mu.Unlock()
	require.Equal(d.t, slots, d.slots, "the slots")
	require.Equal(d.t, starts, d.starts, "the times at which the job has started")
}

func (d *dailyCluster) format(moment time.Time) string { return moment.In(d.zone).Format(slotLayout) }

func (d *dailyCluster) parse(text string) time.Time {
	moment, err := time.Parse(slotLayout, text)
	require.NoError(d.t, err)
	return moment
}
