package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/gomodule/redigo/redis"
)

// runRaft is the demo of -mode cp. It writes all calls to history, also if it fails.
func (d *demoRun) runRaft(ctx context.Context, history io.Writer) (err error) {
	d.step("Three servers start. They elect a leader, and store their data on disk.")
	if err := d.startCluster(ctx); err != nil {
		return err
	}
	d.printServers()

	d.step("Six clients count with INCR, through all servers.")
	d.print("If an INCR is lost or done twice, the numbers that they get show it.")
	c := &counter{seen: map[int64]bool{}, began: time.Now()}
	defer func() { err = errors.Join(err, writeHistory(history, c.calls)) }()
	stopClients := c.startClients(ctx, d.servers, 6)
	defer stopClients()

	for range 3 {
		leader, err := d.waitLeader(ctx)
		if err != nil {
			return err
		}
		d.step("The leader, %s, is killed.", leader.name)
		if err := d.measureOutage(ctx, c, func() error { leader.kill(); return nil }); err != nil {
			return err
		}
		if err := leader.start(); err != nil {
			return err
		}
		info, err := leader.waitReady(ctx)
		if err != nil {
			return err
		}
		d.print("%s has started again, and has all %s entries of the log.", leader.name, infoField(info, "applied"))
	}

	d.step("All servers are killed at the same time, and start again from their disks.")
	err = d.measureOutage(ctx, c, func() error {
		for _, server := range d.servers {
			server.kill()
		}
		return d.startAll(ctx)
	})
	if err != nil {
		return err
	}

	d.step("The clients stop, and every server returns the counter.")
	stopClients()
	d.print("%d INCR were acknowledged. %d failed when a server was killed. These may be done or not.", len(c.seen), c.failed)
	for _, server := range d.servers {
		client := &demoClient{servers: []*demoServer{server}}
		total, err := c.send(client, "GET")
		client.close()
		if err != nil {
			return err
		}
		d.print("%s returns %d.", server.name, total)
		if err := c.check(total); err != nil {
			return err
		}
	}
	return nil
}

// waitLeader returns the leader as soon as there is one.
func (d *demoRun) waitLeader(ctx context.Context) (*demoServer, error) {
	for ctx.Err() == nil {
		for _, server := range d.servers {
			info, err := redis.String(server.do("INFO", "consensus"))
			if err == nil && infoField(info, "role") == "leader" {
				return server, nil
			}
		}
		sleep(ctx)
	}
	return nil, fmt.Errorf("no leader: %w", context.Cause(ctx))
}

// measureOutage calls f, which kills servers, and prints how long it takes until the next write is
// acknowledged.
func (d *demoRun) measureOutage(ctx context.Context, c *counter, f func() error) error {
	began := time.Now()
	if err := f(); err != nil {
		return err
	}
	client := &demoClient{servers: d.servers}
	defer client.close()
	for c.increment(client) != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("no server acknowledges a write: %w", context.Cause(ctx))
		}
		sleep(ctx)
	}
	d.print("The next write was acknowledged after %d ms.", time.Since(began).Milliseconds())
	return nil
}

const counterKey = "counter"

// A counter checks the replies to all clients that increment the same key.
type counter struct {
	began time.Time

	mu      sync.Mutex
	seen    map[int64]bool // the replies to all clients
	highest int64          // of these
	failed  int            // INCR with an error or without a reply
	err     error          // the first wrong reply
	calls   []call
}

// startClients starts clients that increment the key until stop is called or ctx ends.
func (c *counter) startClients(ctx context.Context, servers []*demoServer, clients int) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for n := range clients {
		running.Go(func() {
			client := &demoClient{id: n + 1, servers: servers, current: n % len(servers)}
			defer client.close()
			for ctx.Err() == nil {
				if c.increment(client) != nil {
					sleep(ctx)
				}
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// increment sends one INCR. The reply must be higher than every number that any client had
// received before, and no two clients may receive the same number.
func (c *counter) increment(client *demoClient) error {
	c.mu.Lock()
	before := c.highest
	c.mu.Unlock()
	if err := client.connect(); err != nil {
		return err // no INCR was sent
	}
	n, err := c.send(client, "INCR")
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.failed++
		return err
	}
	c.addReply(before, n)
	return nil
}

// send sends INCR or GET, and adds the call to the history.
func (c *counter) send(client *demoClient, command string) (int64, error) {
	sent := call{Client: client.id, Key: counterKey, Incr: command == "INCR", Begun: time.Since(c.began)}
	n, err := redis.Int64(client.do(command, counterKey))
	sent.Answered, sent.Number, sent.Ended = err == nil, n, time.Since(c.began)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.calls = append(c.calls, sent)
	return n, err
}

func (c *counter) addReply(before, n int64) {
	switch {
	case c.err != nil:
	case n <= before:
		c.err = fmt.Errorf("INCR returned %d after another client had received %d", n, before)
	case c.seen[n]:
		c.err = fmt.Errorf("INCR returned %d to two clients", n)
	}
	c.seen[n] = true
	c.highest = max(c.highest, n)
}

// check returns an error if a reply was wrong, or if the total does not match the number of
// INCR.
func (c *counter) check(total int64) error {
	least, most := int64(len(c.seen)), int64(len(c.seen)+c.failed)
	if c.err == nil && (total < least || total > most) {
		return fmt.Errorf("the counter is %d, it must be from %d to %d", total, least, most)
	}
	return c.err
}
