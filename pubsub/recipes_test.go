package pubsub_test

// These tests run the code of the examples through faults.

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/transport/sim"
)

var errDown = errors.New("connection refused")

// An outage is a dependency behind a breaker, which is down at first.
type outage struct {
	guard *breaker.Breaker
	end   time.Time
}

func newOutage(d time.Duration) outage {
	return outage{must(breaker.New(breaker.Config{Consecutive: 1, OpenFor: 5 * time.Second})), time.Now().Add(d)}
}

func (o outage) call(ctx context.Context) error {
	return breaker.Run(ctx, o.guard, func(context.Context) error {
		if time.Now().Before(o.end) {
			return errDown
		}
		return nil
	})
}

// deploy runs a program on some nodes, and starts it again a second after each crash. The program
// must end with the context of its node. stop ends the nodes for good.
func (s *site) deploy(program func(*sim.Transport, pubsub.Broker), names ...string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	for _, name := range names {
		running.Go(func() {
			for ctx.Err() == nil {
				node := s.Join(name)
				release := context.AfterFunc(ctx, func() { _ = node.Close() })
				client := must(pubsub.Connect(node, "broker"))
				program(node, client)
				release()
				_ = errors.Join(client.Close(), node.Close())
				time.Sleep(time.Second)
			}
		})
	}
	return func() {
		cancel()
		running.Wait()
	}
}

func (s *site) requireSettled(topic, group string, deadLetters int) {
	s.T().Helper()
	status := must(s.log.Status(context.Background(), topic, group))
	require.Zero(s.T(), status.Unsettled())
	require.Equal(s.T(), deadLetters, status.DeadLetters)
}

// A projection counts the messages of each key, as ExampleLog_resume describes.
type projection struct {
	counts   counts
	last     pubsub.Message
	rebuilds int
	pause    func() // if it is set, it runs once before the next transaction
}

// update resumes, and crashes after a number of messages.
func (p *projection) update(s *site, messages int) {
	from, err := resumeAfter(context.Background(), s.log, p.last)
	if errors.Is(err, pubsub.ErrRewound) {
		*p = projection{counts: counts{}, rebuilds: p.rebuilds + 1}
		from, err = resumeAfter(context.Background(), s.log, p.last)
	}
	require.NoError(s.T(), err)
	previous := p.last
	for m, err := range s.log.Read(context.Background(), "events", from) {
		require.NoError(s.T(), err)
		if messages == 0 {
			return
		}
		messages--
		if pause := p.pause; pause != nil {
			p.pause = nil
			pause()
		}
		if p.last.Offset != previous.Offset || !p.last.Time.Equal(previous.Time) {
			return // another process has written
		}
		p.counts[m.Key]++
		p.last = pubsub.Message{Topic: m.Topic, Offset: m.Offset, Time: time.UnixMilli(m.Time.UnixMilli())}
		previous = p.last
	}
}

func TestRecipeResumeKeepsAProjectionRight(t *testing.T) {
	all := counts{"kept": 50, "lost": 100, "needle": 1, "new": 200}
	for _, test := range []struct {
		fault    string
		want     counts
		rebuilds int
	}{
		{"restart", all, 0},
		{"retention", all, 0},
		{"repair", all, 0},
		{"second process", all, 0},
		{"release without times", all, 0},
		{"time saved as 0", all, 0},
		{"restored projection", all, 0},
		{"restored topic", counts{"kept": 50, "new": 200}, 1},
		{"restored topic", counts{"kept": 50, "new": 10}, 1},
		{"recreated topic", counts{"new": 200}, 1},
	} {
		t.Run(fmt.Sprint(test.fault, ", ", test.want["new"]), func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				restore := s.prepareLoss()
				s.add("needle", 1)
				p := projection{counts: counts{}}
				p.update(s, 70)
				backup := projection{counts: maps.Clone(p.counts), last: p.last}
				p.update(s, 1000)
				faults := map[string]func(){
					"restart":               func() { s.restart() },
					"retention":             s.expireAll,
					"repair":                func() { s.restart(s.damage, s.repair) },
					"restored projection":   func() { p = backup },
					"restored topic":        restore,
					"second process":        func() { p.pause = func() { p.update(s, 20) } },
					"release without times": func() { p.last.Time = time.Time{} },
					"time saved as 0":       func() { p.last.Time = time.UnixMilli(0) },
					"recreated topic":       func() { require.NoError(t, s.log.DeleteTopic(t.Context(), "events")) },
				}
				faults[test.fault]()
				s.add("new", test.want["new"])
				for range 12 {
					p.update(s, 30)
				}
				require.Equal(t, test.want, p.counts)
				require.Equal(t, test.rebuilds, p.rebuilds)
			})
		})
	}
}

// A guardedReader reads through an outage.
type guardedReader struct {
	pubsub.Broker
	outage
}

func (r guardedReader) Read(ctx context.Context, topic string, from pubsub.Position) iter.Seq2[pubsub.Message, error] {
	if err := r.call(ctx); err != nil {
		return func(yield func(pubsub.Message, error) bool) { yield(pubsub.Message{}, err) }
	}
	return r.Broker.Read(ctx, topic, from)
}

func TestRecipeResumeTakesNoOutageForARestore(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.add("kept", 5)
		p := projection{counts: counts{}}
		p.update(s, 3)
		broker := guardedReader{s.log, newOutage(time.Second)}
		for _, want := range []error{errDown, breaker.ErrOpen} {
			_, err := resumeAfter(t.Context(), broker, p.last)
			require.ErrorIs(t, err, want)
		}
		time.Sleep(time.Minute)
		require.EqualValues(t, 4, must(resumeAfter(t.Context(), broker, p.last)))
	})
}

// A warehouse runs the batch handler on two nodes.
type warehouse struct {
	*site
	table   clickTable
	clicks  []string
	down    atomic.Bool  // the database
	guarded atomic.Bool  // inserts pass a breaker
	crashes atomic.Int32 // so many inserts are followed by a crash
}

func (w *warehouse) run(node *sim.Transport, broker pubsub.Broker) {
	guard := must(breaker.New(breaker.Config{}))
	batches := &batcher{size: 5, maxWait: 50 * time.Millisecond}
	batches.insert = func(ctx context.Context, messages []pubsub.Message) error {
		insert := func(ctx context.Context) error {
			if w.down.Load() {
				return errDown
			}
			err := w.table.insert(ctx, messages)
			if w.crashes.Add(-1) >= 0 {
				_ = node.Close()
			}
			return err
		}
		if w.guarded.Load() {
			return breaker.Run(ctx, guard, insert)
		}
		return insert(ctx)
	}
	_ = broker.Consume(node.Context(), "clicks", batches.group("warehouse"), batches.handle) // deploy starts it again
}

func (w *warehouse) click(then time.Duration) {
	records := make([]pubsub.Record, 30)
	for i := range records {
		records[i].Value = fmt.Append(nil, len(w.clicks))
		w.clicks = append(w.clicks, string(records[i].Value))
	}
	must(w.log.AppendBatch(context.Background(), "clicks", records))
	time.Sleep(then)
}

func (w *warehouse) outage(d time.Duration) {
	w.down.Store(true)
	w.click(d)
	w.down.Store(false)
}

func TestRecipeBatchesStoreEachRowOnce(t *testing.T) {
	for name, fault := range map[string]func(*warehouse){
		"crashes after inserts": func(w *warehouse) { w.crashes.Store(4) },
		"outage of ten minutes": func(w *warehouse) { w.outage(10 * time.Minute) },
		"longer outage behind a breaker": func(w *warehouse) {
			w.guarded.Store(true)
			w.outage(25 * time.Minute)
		},
		"restored topic": func(w *warehouse) {
			restore := w.backUp()
			w.click(time.Minute)
			restore()
		},
		"recreated topic": func(w *warehouse) { require.NoError(w.T(), w.log.DeleteTopic(context.Background(), "clicks")) },
		"restored table": func(w *warehouse) {
			w.table.mu.Lock()
			maps.DeleteFunc(w.table.rows, func(_, click string) bool { return len(click) > 1 }) // all but the first ten
			w.table.mu.Unlock()
			require.NoError(w.T(), w.log.MoveGroup(context.Background(), "clicks", "warehouse", pubsub.Oldest))
		},
	} {
		t.Run(name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				w := &warehouse{site: s, table: clickTable{rows: map[string]string{}}}
				stop := s.deploy(w.run, "a", "b")
				defer stop()
				w.click(time.Second)
				fault(w)
				w.click(9 * time.Minute)
				stop()
				s.requireSettled("clicks", "warehouse", 0)
				require.ElementsMatch(t, w.clicks, slices.Collect(maps.Values(w.table.rows)))
			})
		})
	}
}

// The old release has larger batches, and needs ten seconds to get the answer to an insert.
func TestRecipeBatchesInARollout(t *testing.T) {
	for _, test := range []struct {
		name        string
		offsetAsKey bool          // in the old release
		killAfter   time.Duration // for the old release
		doubled     int
	}{
		{name: "same key", killAfter: time.Second},
		{name: "new key after the messages are settled", offsetAsKey: true, killAfter: 15 * time.Second},
		{name: "new key before that", offsetAsKey: true, killAfter: time.Second, doubled: 30},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				w := &warehouse{site: s, table: clickTable{rows: map[string]string{}}}
				old := &batcher{size: 15, maxWait: 50 * time.Millisecond}
				old.insert = func(ctx context.Context, messages []pubsub.Message) error {
					if test.offsetAsKey {
						for i := range messages {
							messages[i].Time = time.Unix(0, 0)
						}
					}
					defer time.Sleep(10 * time.Second)
					return w.table.insert(ctx, messages)
				}
				killOld := s.deploy(func(node *sim.Transport, broker pubsub.Broker) {
					_ = broker.Consume(node.Context(), "clicks", old.group("warehouse"), old.handle)
				}, "a")
				w.click(time.Second)
				stop := s.deploy(w.run, "b")
				w.click(test.killAfter)
				killOld()
				time.Sleep(time.Minute)
				stop()
				s.requireSettled("clicks", "warehouse", 0)
				want := slices.Concat(w.clicks, w.clicks[:test.doubled])
				require.ElementsMatch(t, want, slices.Collect(maps.Values(w.table.rows)))
			})
		})
	}
}

// Idle consumers are expensive to simulate, so they run only for five minutes before the endpoint
// recovers, and then until the longest backoff has passed.
func TestRecipeRetriesEndThreeDaysAfterTheDueTime(t *testing.T) {
	const week = 168 * time.Hour
	for _, test := range []struct {
		name          string
		due, recovery time.Duration // since the Append
		guarded       bool
		deadLetters   int
	}{
		{name: "within the limit", recovery: 71 * time.Hour},
		{name: "beyond the limit", recovery: 73 * time.Hour, deadLetters: 4},
		{name: "scheduled", due: week, recovery: week + 5*time.Minute},
		{name: "scheduled and beyond the limit", due: week, recovery: week + 73*time.Hour, deadLetters: 4},
		{name: "due before the Append", due: -100 * time.Hour, recovery: 71 * time.Hour},
		{name: "open breaker", recovery: 71 * time.Hour, guarded: true},
		{name: "open breaker beyond the limit", recovery: 73 * time.Hour, guarded: true, deadLetters: 4},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				record := pubsub.Record{Key: "acme"}
				if test.due != 0 {
					record.Headers = []pubsub.Header{pubsub.DeliverAt(time.Now().Add(test.due))}
				}
				must(s.log.AppendBatch(t.Context(), "hooks", slices.Repeat([]pubsub.Record{record}, 4)))
				recovery := time.Now().Add(test.recovery)
				var sent atomic.Int32
				call := func(context.Context) error {
					if time.Now().Before(recovery) {
						return errDown
					}
					sent.Add(1)
					return nil
				}
				guard := must(breaker.New(breaker.Config{Consecutive: 1}))
				send := func(ctx context.Context, _ pubsub.Message) error {
					if test.guarded {
						return breaker.Run(ctx, guard, call)
					}
					return call(ctx)
				}
				s.stop()
				time.Sleep(time.Until(recovery) - 5*time.Minute)
				s.start()
				restore := s.backUp()
				stop := s.deploy(func(node *sim.Transport, broker pubsub.Broker) { _ = deliverHooks(node.Context(), broker, send) }, "a", "b")
				defer stop()
				time.Sleep(time.Minute)
				s.Crash("a")
				restore()
				time.Sleep(time.Until(recovery) + 11*time.Minute)
				s.requireSettled("hooks", "webhooks", test.deadLetters)
				assert.EqualValues(t, 4-test.deadLetters, sent.Load())

				must(s.log.RedeliverAll(t.Context(), "hooks", "webhooks"))
				time.Sleep(time.Second)
				assert.EqualValues(t, 4, sent.Load(), "a redelivered dead letter gets an attempt")
			})
		})
	}
}

func TestRecipeRetriesEndAtAConsumerOfAnOlderRelease(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		must(s.log.Append(t.Context(), "hooks", "acme", nil))
		var up atomic.Bool
		var sent atomic.Int32
		send := func(context.Context, pubsub.Message) error {
			if !up.Load() {
				return errDown
			}
			if sent.Add(1) == 1 {
				s.Crash("new") // before the acknowledgement
			}
			return nil
		}
		oldRelease := func(node *sim.Transport, broker pubsub.Broker) {
			_ = broker.Consume(node.Context(), "hooks", pubsub.Group{Name: "webhooks"}, send)
		}
		newRelease := func(node *sim.Transport, broker pubsub.Broker) { _ = deliverHooks(node.Context(), broker, send) }

		stopOld := s.deploy(oldRelease, "old")
		time.Sleep(2 * time.Second)
		stopNew := s.deploy(newRelease, "new")
		time.Sleep(2 * time.Second)
		stopOld()
		time.Sleep(2 * time.Minute)
		stopNew()
		require.Zero(t, must(s.log.Status(t.Context(), "hooks", "webhooks")).DeadLetters, "after a quick rollout")

		stopOld = s.deploy(oldRelease, "old")
		time.Sleep(4 * time.Minute)
		stopOld()
		s.requireSettled("hooks", "webhooks", 1)

		up.Store(true)
		defer s.deploy(newRelease, "new")()
		must(s.log.RedeliverAll(t.Context(), "hooks", "webhooks"))
		time.Sleep(30 * time.Second)
		s.requireSettled("hooks", "webhooks", 0)
		require.EqualValues(t, 2, sent.Load(), "the crash repeats the webhook")
	})
}

// After a change of IDs, a replay must start at a time, because offsets can repeat.
func TestRecipeReplayAfterAChangeOfIDsGetsOnlyTheLaterEvents(t *testing.T) {
	for _, restored := range []bool{false, true} {
		t.Run(fmt.Sprint("restored topic: ", restored), func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				restore := s.prepareLoss()
				time.Sleep(time.Second)
				group := pubsub.Group{Name: "replay", Start: pubsub.Since(time.Now())}
				time.Sleep(time.Second)
				if restored {
					restore()
				}
				s.add("new", 120)

				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				replayed := counts{}
				err := s.log.Consume(ctx, "events", group, func(_ context.Context, m pubsub.Message) error {
					replayed[m.Key]++
					return nil
				})
				require.ErrorIs(t, err, context.DeadlineExceeded)
				require.Equal(t, counts{"new": 120}, replayed)
			})
		})
	}
}
