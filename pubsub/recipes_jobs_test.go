package pubsub_test

// These tests follow the advice of docs/migrating.md for users of river and asynq, through faults.

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/internal/wait"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/transport/sim"
)

// appendJob retries until its context ends, with the job's name and slot as the ID.
func appendJob(ctx context.Context, broker pubsub.Broker, guard *breaker.Breaker, slot time.Time) error {
	id := fmt.Sprint("report@", slot.Unix())
	for {
		err := breaker.Run(ctx, guard, func(ctx context.Context) error {
			ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
			defer cancel()
			_, err := broker.Append(ctx, "jobs", id, nil, pubsub.ID(id))
			return err
		})
		if err == nil {
			return nil
		}
		if err := wait.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

// startLeases starts a group on the node "leases", from a backup unless that is nil.
func (s *site) startLeases(backup io.Reader) (group *lease.Leases, stop func()) {
	host := must(raft.NewHost(raft.HostConfig{Transport: s.Join("leases")}))
	group = must(lease.Start(host, lease.Config{Storage: raft.NewMemoryStorage(), Voters: []string{"leases"}, Backup: backup}))
	return group, func() {
		assert.NoError(s.T(), group.Close())
		assert.NoError(s.T(), host.Close())
		s.Crash("leases")
	}
}

// deployScheduler appends the periodic job, and counts how often it does.
func (s *site) deployScheduler(period time.Duration, runs *atomic.Int32, name string) (stop func()) {
	return s.deploy(func(node *sim.Transport, broker pubsub.Broker) {
		leases := must(lease.Connect(node, "leases"))
		defer leases.Close()
		guard := must(breaker.New(breaker.Config{}))
		_ = leases.Every(node.Context(), "report", period, func(ctx context.Context, slot time.Time, _ lease.Token) error {
			runs.Add(1)
			return appendJob(ctx, broker, guard, slot)
		})
	}, name)
}

// requireJobs checks the slots of the queued jobs, in minutes after first.
func (s *site) requireJobs(first time.Time, minutes ...int64) {
	s.T().Helper()
	var want, got []string
	for _, minute := range minutes {
		want = append(want, fmt.Sprint("report@", first.Unix()+60*minute))
	}
	for m, err := range s.log.Read(context.Background(), "jobs", pubsub.Oldest) {
		got = append(got, must(m, err).Key)
	}
	require.Equal(s.T(), want, got)
}

func TestRecipePeriodicJobIsAppendedOnceForEachSlot(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		_, stopLeases := s.startLeases(nil)
		defer stopLeases()
		var crash atomic.Bool
		var runs atomic.Int32
		var opened atomic.Bool
		first := time.Now().Truncate(time.Minute)
		stop := s.deploy(func(node *sim.Transport, broker pubsub.Broker) {
			leases := must(lease.Connect(node, "leases"))
			defer leases.Close()
			guard := must(breaker.New(breaker.Config{Consecutive: 2, OpenFor: 5 * time.Second}))
			defer func() { opened.CompareAndSwap(false, guard.Stats().Rejected > 0) }()
			err := leases.Every(node.Context(), "report", time.Minute, func(ctx context.Context, slot time.Time, _ lease.Token) error {
				runs.Add(1)
				err := appendJob(ctx, broker, guard, slot)
				if crash.Swap(false) {
					s.Crash(node.Local())
				}
				return err
			})
			time.Sleep(time.Millisecond)
			assert.Error(t, node.Context().Err(), "Every has ended on a running node: %v", err)
		}, "a", "b")
		defer stop()

		// Each fault begins 5 s before a slot, and ends 10 s into it.
		loseAnswers := func() {
			s.Cut("broker", "a")
			s.Cut("broker", "b")
		}
		faults := []struct{ begin, end func() }{
			{func() { crash.Store(true) }, func() { s.restart() }},
			{s.stop, func() { s.start() }},
			{loseAnswers, s.Heal},
		}
		for i, fault := range faults {
			slot := first.Add(time.Duration(i+1) * time.Minute)
			time.Sleep(time.Until(slot) - 5*time.Second)
			fault.begin()
			time.Sleep(15 * time.Second)
			fault.end()
		}
		time.Sleep(45 * time.Second)
		stop()
		s.requireJobs(first, 0, 1, 2, 3)
		require.EqualValues(t, 5, runs.Load(), "the slot of the crash runs again")
		require.True(t, opened.Load(), "a breaker has rejected an Append")
	})
}

func TestRecipePeriodicJobKeepsItsSlotsInARolloutOfAnotherPeriod(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		_, stopLeases := s.startLeases(nil)
		defer stopLeases()
		var runs atomic.Int32
		first := time.Now().Truncate(2 * time.Minute)
		stopOld := s.deployScheduler(time.Minute, &runs, "a")
		time.Sleep(30 * time.Second)
		defer s.deployScheduler(2*time.Minute, &runs, "b")()
		time.Sleep(2 * time.Minute)
		stopOld()
		time.Sleep(2 * time.Minute)
		s.requireJobs(first, 0, 1, 2, 4)
	})
}

// The backups are from slot 0, and one of them is restored after the job of slot 1.
func TestRecipePeriodicJobAfterARestore(t *testing.T) {
	for _, test := range []struct {
		name   string
		queue  bool // is restored, and otherwise the leases are
		window time.Duration
		runs   int32
		slots  []int64
	}{
		{name: "leases", runs: 4, slots: []int64{0, 1, 2}},
		{name: "leases after DuplicateWindow", window: time.Second, runs: 4, slots: []int64{0, 1, 1, 2}},
		{name: "queue", queue: true, runs: 3, slots: []int64{0, 2}},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				group, stopLeases := s.startLeases(nil)
				defer func() { stopLeases() }()
				var runs atomic.Int32
				first := time.Now().Truncate(time.Minute)
				defer s.deployScheduler(time.Minute, &runs, "a")()
				time.Sleep(30 * time.Second)
				var backup bytes.Buffer
				require.NoError(t, group.Node().Backup(t.Context(), &backup))
				s.config.DuplicateWindow = test.window
				restoreQueue := s.backUp()
				time.Sleep(35 * time.Second)
				s.requireJobs(first, 0, 1)

				if test.queue {
					restoreQueue()
				} else {
					stopLeases()
					_, stopLeases = s.startLeases(&backup)
				}
				s.Crash("a") // so that it does not remember the slot
				time.Sleep(70 * time.Second)
				s.requireJobs(first, test.slots...)
				require.Equal(t, test.runs, runs.Load())
			})
		})
	}
}

// A jobTable is the database of jobs that can be cancelled.
type jobTable struct {
	site    *site
	mu      sync.Mutex
	current map[string]string // the ID of each key's job
	done    []string          // the effects of the jobs
}

func (j *jobTable) store(key, id string) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.current[key] = id
}

func (j *jobTable) enqueue(key, text string, headers ...pubsub.Header) {
	headers = append(headers, pubsub.DeliverAt(time.Now().Add(time.Minute)))
	must(j.site.log.Append(context.Background(), "jobs", key, []byte(text), headers...))
}

func (j *jobTable) schedule(key, text string) (id string) {
	id = rand.Text()
	j.store(key, id)
	j.enqueue(key, text, pubsub.Header{Name: "job", Value: id})
	return id
}

// runUnlessCancelled is one transaction. A job without an ID is from an older release.
func (j *jobTable) runUnlessCancelled(m pubsub.Message) (ran bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if id := m.Headers["job"]; id != "" {
		if j.current[m.Key] != id {
			return false
		}
		delete(j.current, m.Key)
	}
	j.done = append(j.done, string(m.Value))
	return true
}

func TestRecipeCancelledJobDoesNotRun(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		jobs := &jobTable{site: s, current: map[string]string{}}
		stop := s.deploy(func(node *sim.Transport, broker pubsub.Broker) {
			_ = broker.Consume(node.Context(), "jobs", pubsub.Group{Name: "workers"}, func(_ context.Context, m pubsub.Message) error {
				if jobs.runUnlessCancelled(m) {
					s.Crash(node.Local()) // before the acknowledgement
				}
				return nil
			})
		}, "a", "b")
		defer stop()

		jobs.schedule("ada", "cancelled")
		jobs.store("ada", "")
		jobs.schedule("bob", "replaced")
		jobs.schedule("bob", "replacement")
		inBackup := jobs.schedule("eve", "replaced before and after a restore of the database")
		jobs.schedule("eve", "forgotten by the database") // a counter would give its number to the next job
		jobs.store("eve", inBackup)
		jobs.schedule("eve", "after the restore")
		restoreQueue := s.backUp()
		time.Sleep(2 * time.Minute)
		restoreQueue()
		time.Sleep(time.Minute)
		stop()
		s.requireSettled("jobs", "workers", 0)
		require.ElementsMatch(t, []string{"replacement", "after the restore"}, jobs.done)
	})
}

// In each case, the database is down when the jobs become due.
func TestRecipeCancellableJobsBehindAnOpenBreaker(t *testing.T) {
	for _, test := range []struct {
		name    string
		produce func(*jobTable)
		want    []string
	}{
		{"producers of two releases", func(j *jobTable) {
			j.enqueue("ada", "old")
			j.schedule("ada", "new")
			j.schedule("bob", "cancelled")
			j.store("bob", "")
		}, []string{"old", "new"}},
		{"an older producer with an outbox", func(j *jobTable) {
			j.enqueue("ada", "old", pubsub.ID(rand.Text()))
		}, []string{"old"}},
		{"a crash before Append loses the job", func(j *jobTable) {
			j.schedule("ada", "replaced")
			j.store("ada", rand.Text())
		}, nil},
		{"a restored database undoes a replacement", func(j *jobTable) {
			inBackup := j.schedule("ada", "replaced")
			j.schedule("ada", "replacement")
			j.store("ada", inBackup)
		}, []string{"replaced"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSite(t, func(t *testing.T, s *site) {
				jobs := &jobTable{site: s, current: map[string]string{}}
				test.produce(jobs)
				db := newOutage(80 * time.Second)
				stop := s.deploy(func(node *sim.Transport, broker pubsub.Broker) {
					_ = broker.Consume(node.Context(), "jobs", pubsub.Group{Name: "workers"}, func(ctx context.Context, m pubsub.Message) error {
						if err := db.call(ctx); err != nil {
							return err
						}
						jobs.runUnlessCancelled(m)
						return nil
					})
				}, "a", "b")
				time.Sleep(3 * time.Minute)
				stop()
				require.Positive(t, db.guard.Stats().Rejected)
				s.requireSettled("jobs", "workers", 0)
				require.Equal(t, test.want, jobs.done)
			})
		})
	}
}

func TestRecipeNKeysRunAtMostNJobs(t *testing.T) {
	const keys, jobs = 3, 30
	withSite(t, func(t *testing.T, s *site) {
		for i := range jobs {
			must(s.log.Append(t.Context(), "jobs", fmt.Sprint(i%keys), nil))
		}
		var mu sync.Mutex
		running, most := 0, 0
		done := map[pubsub.Offset]bool{}
		db := newOutage(8 * time.Second)
		handle := func(ctx context.Context, m pubsub.Message) error {
			if err := db.call(ctx); err != nil {
				return err
			}
			mu.Lock()
			running++
			most = max(most, running)
			mu.Unlock()
			err := wait.Sleep(ctx, 30*time.Second)
			mu.Lock()
			defer mu.Unlock()
			running--
			if err == nil {
				done[m.Offset] = true
			}
			return err
		}
		deploy := func(g pubsub.Group, name string) (stop func()) {
			return s.deploy(func(node *sim.Transport, broker pubsub.Broker) { _ = broker.Consume(node.Context(), "jobs", g, handle) }, name)
		}
		restore := s.backUp()
		// The nodes have two versions of the settings, as in a rollout.
		defer deploy(pubsub.Group{Name: "workers", Concurrent: 8}, "a")()
		defer deploy(pubsub.Group{Name: "workers", Concurrent: 16, Lease: 15 * time.Second, Fair: true}, "b")()
		for _, fault := range []func(){
			func() { s.restart() },
			func() { s.Crash("a") },
			func() { s.Crash("b") },
			func() { s.Partition([]string{"a"}, []string{"b", "broker"}) },
			func() { s.Partition([]string{"b"}, []string{"a", "broker"}) },
			s.Heal,
			func() { // The backup lacks the present leases, so the log stays unreachable until they have ended.
				s.Partition([]string{"a", "b"}, []string{"broker"})
				restore()
			},
			s.Heal,
		} {
			time.Sleep(25 * time.Second)
			fault()
		}
		time.Sleep(7 * time.Minute)
		s.requireSettled("jobs", "workers", 0)
		mu.Lock()
		defer mu.Unlock()
		require.Len(t, done, jobs)
		require.Equal(t, keys, most)
		require.Positive(t, db.guard.Stats().Rejected)
	})
}
