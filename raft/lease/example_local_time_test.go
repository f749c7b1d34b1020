package lease_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"time"
	_ "time/tzdata" // for a machine or a container without zone data

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/mem"
)

// slotOn returns the first moment at which the clocks of a zone show 02:30 of a date, or a later time.
// It does not pass the zone to time.Date, whose result is unspecified if that time is missing or occurs twice.
func slotOn(year int, month time.Month, day int, zone *time.Location) time.Time {
	wanted := time.Date(year, month, day, 2, 30, 0, 0, time.UTC) // what the clocks show, without their offset
	for t := wanted.Add(-24 * time.Hour).In(zone); ; t = t.Add(time.Minute) {
		_, offset := t.Zone()
		if shown := t.Add(time.Duration(offset) * time.Second); !shown.Before(wanted) {
			return t
		}
	}
}

// slotsAround returns the latest slot that has begun, and the next one. They are not always 24 hours apart.
func slotsAround(now time.Time, zone *time.Location) (latest, next time.Time) {
	year, month, day := now.In(zone).Date()
	if now.Before(slotOn(year, month, day, zone)) {
		day--
	}
	return slotOn(year, month, day, zone), slotOn(year, month, day+1, zone)
}

// runDaily runs a job once a day in the whole cluster, until ctx ends or the leases are closed. Call it on
// all nodes that may run the job.
//
// It begins with the latest slot. So if all nodes were down at 02:30, the first that returns makes up for
// that run, but not for earlier days. A new job runs at once too. To prevent that, let the job skip the slots
// before a fixed date.
//
// A job that is interrupted, also by a deploy, starts again with the same slot. So use the slot as the key
// of what must not happen twice. Any other error finishes the day, so make retries inside the job.
//
// The time is in slotOn. If you move it to later in the day, the day of that change can run twice.
func runDaily(ctx context.Context, leases *lease.Leases, name string, zone *time.Location, job lease.Job) error {
	for {
		slot, next := slotsAround(time.Now(), zone)
		ran, err := leases.Once(ctx, name, slot, job) // logs the error of the job itself
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, lease.ErrClosed):
			return err
		case err != nil && !ran: // for example, the clock of this node is ahead
			slog.Warn("the job has not started", "job", name, "error", err)
			next = time.Now().Add(time.Minute)
		}
		for time.Now().Before(next) { // one long timer would not notice that the clock was set
			select {
			case <-time.After(min(time.Until(next), time.Minute)):
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
}

// This job runs at 02:30 in Berlin. On the day on which the clocks skip that time, it runs at 03:00. On the
// day on which they show it twice, it runs at the first 02:30.
//
// All nodes need the same rules for the zone. Otherwise they compute different slots for one day, and
// the job can run for both.
func ExampleLeases_Once_localTime() {
	zone, err := time.LoadLocation("Europe/Berlin")
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(slotOn(2024, time.March, 30, zone))
	fmt.Println(slotOn(2024, time.March, 31, zone))
	fmt.Println(slotOn(2024, time.October, 27, zone))

	transport, err := mem.NewNetwork().Join("a")
	if err != nil {
		log.Fatal(err)
	}
	defer transport.Close()
	host, err := raft.NewHost(raft.HostConfig{Transport: transport})
	if err != nil {
		log.Fatal(err)
	}
	defer host.Close()
	leases, err := lease.Start(host, lease.Config{
		Storage: raft.NewMemoryStorage(), // use wal.Open, or a restart forgets which slot has finished
		Voters:  []string{"a"},
		TTL:     time.Second, // only for this demonstration; real nodes keep the default
	})
	if err != nil {
		log.Fatal(err)
	}
	defer leases.Close()

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	sendReport := func(context.Context, time.Time, lease.Token) error { // runs again if its node stops meanwhile
		fmt.Println("the report is sent")
		cancel() // ends this example
		return nil
	}
	fmt.Println(runDaily(ctx, leases, "report", zone, sendReport))
	// Output:
	// 2024-03-30 02:30:00 +0100 CET
	// 2024-03-31 03:00:00 +0200 CEST
	// 2024-10-27 02:30:00 +0200 CEST
	// the report is sent
	// context canceled
}
