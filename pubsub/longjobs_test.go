package pubsub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub/internal/consumer"
	"github.com/parley-go/parley/retry"
	"github.com/parley-go/parley/transport/sim"
)

// runFor is a job that stops when its context ends.
func runFor(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// runJob handles a message whose value is the length of its job.
func runJob(ctx context.Context, m Message) error {
	d, err := time.ParseDuration(string(m.Value))
	return cmp.Or(err, runFor(ctx, d))
}

// A site has a Log on the machine "broker", and workers on machines of their own.
type site struct {
	*sim.World
	*fixture
	group Group
}

func withSite(t *testing.T, g Group, test func(*testing.T, *site)) {
	sim.Run(t, sim.Config{Seed: 1, Limit: 10 * time.Hour}, func(w *sim.World) {
		g.MaxRun = 8 * time.Hour
		s := &site{World: w, fixture: &fixture{t: w.T()}, group: g}
		s.serve(w.Join("broker"))
		test(w.T(), s)
	})
}

func (s *site) serve(machine *sim.Transport) {
	log, err := OpenLog("/queue", LogConfig{Machine: machine})
	require.NoError(s.t, err)
	stopServing, err := Serve(machine, log)
	require.NoError(s.t, err)
	s.Log = log
	s.t.Cleanup(func() {
		stopServing()
		_ = log.Close() // fails after a crash
	})
}

func (s *site) addJobs(n int, length time.Duration) {
	for range n {
		_, err := s.Append(s.t.Context(), "t", "", []byte(length.String()))
		require.NoError(s.t, err)
	}
}

// start starts a worker on a new machine, and gives it time to take jobs.
func (s *site) start(name string, handlers int, handle Handler) *worker {
	client, err := Connect(s.Join(name), "broker")
	require.NoError(s.t, err)
	defer time.Sleep(time.Second)
	return s.consume(client, handlers, handle)
}

func (s *site) consume(b Broker, handlers int, handle Handler) *worker {
	g := s.group
	g.Concurrent = handlers
	w := startWorker(b, g, handle)
	s.t.Cleanup(func() { _ = w.stop() })
	return w
}

// loseWorkers lets one worker after another take jobs and vanish, and waits until its leases have expired.
func (s *site) loseWorkers(handlers int, names ...string) {
	for _, name := range names {
		w := s.start(name, handlers, runJob)
		s.Crash(name)
		_ = w.stop()
		time.Sleep(20 * time.Second)
	}
}

func TestJobThatLostTwoWorkersDoesNotWaitForAJobElsewhere(t *testing.T) {
	withSite(t, Group{}, func(t *testing.T, s *site) {
		s.addJobs(1, 6*time.Hour)
		s.loseWorkers(1, "a")
		require.Equal(t, []string{"1/2"}, s.start("busy", 1, runJob).after(0))
		s.addJobs(1, time.Minute)
		s.loseWorkers(1, "b", "c")
		require.Equal(t, []string{"2/3"}, s.start("idle", 1, runJob).after(0))
	})
}

func TestQuickPoisonEndsOneWorkerAtATime(t *testing.T) {
	withSite(t, Group{}, func(t *testing.T, s *site) {
		s.addJobs(6, time.Hour)
		s.loseWorkers(6, "a", "b")
		var crashes atomic.Int32
		for i := range 6 {
			name := fmt.Sprint("w", i)
			s.start(name, 1, func(ctx context.Context, m Message) error {
				time.Sleep(time.Second)
				crashes.Add(1)
				s.Crash(name)
				return hang(ctx, m)
			})
		}
		require.EqualValues(t, 1, crashes.Load(), "within one Lease")
	})
}

// One job runs out of memory after a minute, and the others need two.
func TestSlowPoisonTakesNoOthersAlong(t *testing.T) {
	const poison = 2
	for _, maxDeliveries := range []int{2, 3, 10} {
		t.Run(fmt.Sprint(maxDeliveries), func(t *testing.T) {
			withSite(t, Group{MaxDeliveries: maxDeliveries}, func(t *testing.T, s *site) {
				s.addJobs(6, 2*time.Minute)
				crashes := make(chan string, maxDeliveries)
				workers := map[string]*worker{}
				start := func() {
					name := fmt.Sprint("w", len(workers))
					workers[name] = s.start(name, 4, func(ctx context.Context, m Message) error {
						if m.Offset != poison {
							return runJob(ctx, m)
						}
						if runFor(ctx, time.Minute) == nil {
							crashes <- name
						}
						return hang(ctx, m)
					})
				}
				start()
				start()
				for range maxDeliveries {
					name := <-crashes
					s.Crash(name)
					_ = workers[name].stop()
					start()
				}
				for s.status().Unsettled() > 0 {
					time.Sleep(time.Minute)
				}
				dead := s.deadLetters()
				require.Len(t, dead, 1)
				require.EqualValues(t, poison, dead[0].Offset)
			})
		})
	}
}

func TestLastDeliveriesDoNotReserveAllWorkers(t *testing.T) {
	withSite(t, Group{MaxDeliveries: 3}, func(t *testing.T, s *site) {
		s.addJobs(3, 3*time.Hour)
		s.loseWorkers(3, "a", "b")
		for i := range 3 {
			s.start(fmt.Sprint("w", i), 4, runJob)
		}
		time.Sleep(time.Minute)
		s.addJobs(1, time.Second)
		time.Sleep(time.Minute)
		require.Equal(t, 3, s.status().Unsettled(), "the new job has run")
	})
}

// The process of the Log consumes too, so its crash also ends the leases of remote workers.
func TestPoisonInTheProcessOfTheLogTakesNoOthersAlong(t *testing.T) {
	const poison = 2
	withSite(t, Group{MaxDeliveries: 2}, func(t *testing.T, s *site) {
		s.addJobs(2, 2*time.Minute)
		crashes := make(chan struct{}, 1)
		handle := func(ctx context.Context, m Message) error {
			if m.Offset != poison {
				return runJob(ctx, m)
			}
			if runFor(ctx, time.Minute) == nil {
				crashes <- struct{}{}
			}
			return hang(ctx, m)
		}
		local := s.consume(s.Log, 2, handle)
		time.Sleep(time.Second)
		s.start("remote", 2, handle)
		for range 2 {
			<-crashes
			s.Crash("broker")
			_ = local.stop()
			time.Sleep(15 * time.Second)
			s.serve(s.Restart("broker", nil))
			time.Sleep(20 * time.Second) // so that the remote worker gets the healthy job
			local = s.consume(s.Log, 2, handle)
		}
		time.Sleep(3 * time.Minute)
		dead := s.deadLetters()
		require.Len(t, dead, 1)
		require.EqualValues(t, poison, dead[0].Offset)
	})
}

func TestJobOutlastsAnAbsenceOfTheBrokerOfAThirdOfItsLease(t *testing.T) {
	const lease = time.Minute
	for absence, deadLetters := range map[time.Duration]int{lease / 3: 0, lease: 1} {
		t.Run(absence.String(), func(t *testing.T) {
			withSite(t, Group{Lease: lease, MaxDeliveries: 1}, func(t *testing.T, s *site) {
				s.addJobs(1, 5*time.Minute)
				s.start("w", 1, runJob)
				time.Sleep(time.Minute)
				s.Partition([]string{"broker"}, []string{"w"})
				time.Sleep(absence)
				s.Heal()
				time.Sleep(5 * time.Minute)
				require.Zero(t, s.status().Unsettled())
				require.Equal(t, deadLetters, s.status().DeadLetters)
			})
		})
	}
}

func TestDeadLetterNamesMaxRunIfThatEndedTheHandler(t *testing.T) {
	const note = " (the handler has run for Group.MaxRun, 10m0s)"
	const lost = "pubsub: lease lost: "
	failLate := func(err error) Handler {
		return func(ctx context.Context, _ Message) error {
			<-ctx.Done()
			return err
		}
	}
	long := strings.Repeat("x", consumer.MaxReason)
	for name, test := range map[string]struct {
		handle Handler
		reason string
	}{
		"the error of the context": {hang, lost + "context deadline exceeded" + note},
		"a long error":             {failLate(errors.New(long)), lost + long[len(lost)+len(note):] + note},
		"another deadline":         {failWith(context.DeadlineExceeded), "context deadline exceeded"},
	} {
		t.Run(name, func(t *testing.T) {
			withLog(t, LogConfig{}, func(t *testing.T, f *fixture) {
				f.add(1, "")
				defer startWorker(f.Log, Group{MaxDeliveries: 1}, test.handle).stop()
				time.Sleep(11 * time.Minute)
				require.Equal(t, test.reason, f.deadLetters()[0].Reason)
				require.Equal(t, test.reason, f.status().LastError)
			})
		})
	}
}

// The settings are those of Example_webhooks, with one day instead of three. The topic has room
// for less than two days.
func TestLimitOfAgeKeepsATopicFreeOfADeadKey(t *testing.T) {
	withLog(t, LogConfig{MaxBytes: 96 << 10}, func(t *testing.T, f *fixture) {
		backoff := retry.Exponential{Initial: 100 * time.Millisecond, Max: 10 * time.Minute, Jitter: retry.EqualJitter}
		g := Group{Fair: true, Lease: time.Hour, Backoff: backoff, MaxDeliveries: 1000}
		repair := time.Now().Add(20 * time.Hour)
		var repairedKeyWaited atomic.Int64
		defer startWorker(f.Log, g, func(_ context.Context, m Message) error {
			if m.Key == "repaired" && time.Now().After(repair) {
				repairedKeyWaited.CompareAndSwap(0, int64(time.Since(repair)))
				return nil
			}
			if time.Since(m.Time) > 24*time.Hour {
				return retry.Permanent(errors.New("connection refused"))
			}
			return errors.New("connection refused")
		}).stop()
		for range 60 {
			f.add(1, "gone")
			f.add(1, "repaired")
			time.Sleep(time.Hour)
		}
		require.Positive(t, repairedKeyWaited.Load())
		require.LessOrEqual(t, time.Duration(repairedKeyWaited.Load()), backoff.Max)
	})
}
