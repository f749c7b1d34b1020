package main

import (
	"context"
	"errors"
	"log"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// captureLog is for tests that are not parallel.
func captureLog(t *testing.T) *strings.Builder {
	var lines strings.Builder
	log.SetOutput(&lines)
	t.Cleanup(func() { log.SetOutput(os.Stderr) })
	return &lines
}

// drain relays until nothing is left to deliver, and skips the pauses. Concurrent calls take each
// other's events, as replicas do after one has frozen.
func (f *fixture) drain() {
	for range 500 {
		f.exec("UPDATE outbox SET due = now() WHERE id IN (SELECT id FROM outbox WHERE due > now() FOR UPDATE SKIP LOCKED)")
		if found, err := f.relay(f.t.Context()); !found && err == nil {
			return
		}
	}
	f.t.Error("the relay does not come to an end")
}

func TestEventsOfAKeyTakeEffectOnceAndInOrder(t *testing.T) {
	f := newFixture(t)
	captureLog(t)
	f.exec("INSERT INTO outbox (key, kind) SELECT k, n FROM generate_series(1, 60) k, generate_series(1, 5) n ORDER BY k, n")
	var seen sync.Map
	f.deliver = func(ctx context.Context, e event) error {
		switch _, repeated := seen.LoadOrStore(e.ID, true); {
		case !repeated && e.Kind == "2":
			return errors.New("the request was lost")
		case !repeated && e.Kind == "4":
			return errors.Join(f.consume(ctx, e), errors.New("the answer was lost"))
		}
		return f.consume(ctx, e)
	}
	var relays sync.WaitGroup
	for range 3 {
		relays.Go(f.drain)
	}
	relays.Wait()
	f.drain() // the relays can all have skipped a row that another one had locked
	assert.Equal(t, 60, f.count("history WHERE kinds = '1 2 3 4 5'"))
}

func TestFailingEventHoldsItsKeyUntilItIsRedelivered(t *testing.T) {
	for name, fail := range map[string]func() error{
		"error": func() error { return errors.New("the cause") },
		"panic": func() error { panic("the cause") },
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			log := captureLog(t)
			f.exec("INSERT INTO outbox (key, kind) VALUES ('a', '1'), ('a', 'poison'), ('a', '3'), ('b', '1'), ('b', '2')")
			failures := 0
			f.deliver = func(ctx context.Context, e event) error {
				if e.Kind != "poison" {
					return f.consume(ctx, e)
				}
				failures++
				return fail()
			}
			f.drain()
			assert.Equal(t, maxFailures, failures)
			assert.Regexp(t, "ERROR .* key=a .*the cause", log.String())
			assert.Equal(t, 2, f.count("history WHERE (key, kinds) IN (('a', '1'), ('b', '1 2'))"))

			f.deliver = f.consume
			f.exec(readmeSQL(t, "outbox"))
			f.drain()
			assert.Equal(t, 1, f.count("history WHERE kinds = '1 poison 3'"))
			assert.Zero(t, f.count("outbox"))
		})
	}
}

func TestLastPauseOfAFailingEventIsHalfAnHour(t *testing.T) {
	f := newFixture(t)
	f.exec("INSERT INTO outbox (key, kind, failures) VALUES ('a', '1', 11); DROP TABLE history")
	assert.True(t, f.step(f.relay))
	assert.False(t, f.step(f.relay))
	assert.Equal(t, 1, f.count("outbox WHERE due - now() BETWEEN '30 min' AND '35 min'"))
}

// With the plan for an empty outbox, this poll would compare 900 million pairs of events.
func TestRelayKeepsUpWithABurstAfterAQuietTime(t *testing.T) {
	f := newFixture(t)
	f.exec("ALTER TABLE outbox SET (autovacuum_enabled = off); INSERT INTO outbox (key, kind) VALUES ('a', '1')")
	f.exec("ANALYZE outbox")
	f.drain()
	f.exec("INSERT INTO outbox (key, kind) SELECT n, 'placed' FROM generate_series(1, 30000) n")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := f.relay(ctx)
	assert.NoError(t, err)
	assert.Equal(t, 30000-50, f.count("outbox"))
}

func TestPruneKeepsTheIDsOfEventsThatCanComeAgain(t *testing.T) {
	f := newFixture(t)
	f.exec(`
		INSERT INTO outbox (key, kind, due) VALUES ('a', 'set aside', NULL);
		INSERT INTO handled SELECT id, now() - interval '1 year' FROM outbox;
		INSERT INTO handled SELECT gen_random_uuid(), now() - interval '89 days';
		INSERT INTO handled SELECT gen_random_uuid(), now() - interval '91 days' FROM generate_series(1, 1500)`)
	assert.True(t, f.step(f.prune))
	assert.True(t, f.step(f.prune))
	assert.False(t, f.step(f.prune))
	assert.Equal(t, 2, f.count("handled"))
	assert.Equal(t, 1, f.count("handled JOIN outbox ON id = event"))
}

// Users of a pooler turn off the caches of pgx, and a server can have its own format of times.
func TestRelayWorksWithOtherSettingsInTheURL(t *testing.T) {
	needPostgres(t)
	for _, parameters := range []string{
		"datestyle=German",
		"default_query_exec_mode=exec",
		"default_query_exec_mode=simple_protocol",
		"default_query_exec_mode=exec&statement_cache_capacity=0&description_cache_capacity=0",
		"default_query_exec_mode=simple_protocol&statement_cache_capacity=0&description_cache_capacity=0",
	} {
		t.Run(parameters, func(t *testing.T) {
			t.Setenv("PARLEY_POSTGRES", os.Getenv("PARLEY_POSTGRES")+"&"+parameters)
			f := newFixture(t)
			f.exec("INSERT INTO outbox (key, kind) VALUES ('a', 'placed')")
			f.step(f.relay)
			assert.Zero(t, f.count("outbox"))
			assert.Equal(t, 1, f.count("history"))
		})
	}
}
