package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"time"

	"github.com/jackc/pgx/v5"
	"golang.org/x/sync/errgroup"
)

// maxFailures sets an event aside after about an hour, because the pauses double from a second.
const maxFailures = 13

type event struct {
	ID, Key, Kind string
	ServerStart   string // identifies the server from which the relay has read the event
}

// relay delivers a batch of events, each at least once. All replicas run it, without a leader.
//
// It takes only the oldest event of each key, and hides it for 10 s. So an event is delivered only
// after the earlier ones of its key, although a duplicate can come later. For that, a transaction
// must lock the row of the key, here the order, before it inserts an event. Each poll looks
// at every event that waits behind a postponed one.
//
// To feed a broker, let s.deliver append the event with its Key and with pubsub.ID(e.ID).
func (s *shop) relay(ctx context.Context) (found bool, err error) {
	// With this mode, the server plans the query each time. It would otherwise keep the plan for an
	// empty outbox, whose time grows with the square of the number of events.
	const planEachTime = pgx.QueryExecModeExec
	rows, _ := s.db.Query(ctx, `
		UPDATE outbox SET due = now() + interval '10 s' WHERE id = ANY (ARRAY (
			SELECT id FROM outbox o
			WHERE due <= now() AND seq = (SELECT min(seq) FROM outbox WHERE key = o.key)
			ORDER BY due LIMIT 50 FOR UPDATE SKIP LOCKED))
		RETURNING id::text, key, kind, extract(epoch FROM pg_postmaster_start_time())::text AS server_start`, planEachTime)
	events, err := pgx.CollectRows(rows, pgx.RowToStructByName[event])
	if err != nil || len(events) == 0 {
		return false, err
	}
	delivered := make([]*string, len(events))
	var g errgroup.Group
	for i, e := range events {
		g.Go(func() error {
			if err := s.tryDelivery(ctx, e); err != nil {
				return s.recordFailure(ctx, e, err)
			}
			delivered[i] = &e.ID
			return nil
		})
	}
	failure := g.Wait()
	// After a failover the events stay, because the new server may lack their effects.
	const remove = `DELETE FROM outbox WHERE id = ANY ($1::uuid[]) AND extract(epoch FROM pg_postmaster_start_time())::text = $2`
	_, err = s.db.Exec(ctx, remove, delivered, events[0].ServerStart)
	return true, errors.Join(failure, err)
}

// tryDelivery turns a panic into an error. Otherwise one event would crash each replica in turn.
func (s *shop) tryDelivery(ctx context.Context, e event) (err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
	}()
	return s.deliver(ctx, e)
}

// recordFailure postpones an event, or sets it aside. The event stays in the outbox in both cases,
// so it holds up the later events of its key.
func (s *shop) recordFailure(ctx context.Context, e event, cause error) error {
	var setAside bool
	err := s.db.QueryRow(ctx, `
		UPDATE outbox SET failures = failures + 1,
			due = CASE WHEN failures + 1 < $2 THEN now() + 2 ^ failures * interval '1 s' END
		WHERE id = $1 RETURNING due IS NULL`, e.ID, maxFailures).Scan(&setAside)
	if setAside {
		slog.Error("an event is set aside, and holds up its key", "event", e.ID, "key", e.Key, "err", cause)
	} else {
		slog.Warn("an event was not delivered", "event", e.ID, "key", e.Key, "err", cause)
	}
	return err
}

// consume is idempotent, because it stores the ID of the event together with its effect.
func (s *shop) consume(ctx context.Context, e event) error {
	_, err := s.db.Exec(ctx, `
		WITH fresh AS (INSERT INTO handled VALUES ($1) ON CONFLICT DO NOTHING RETURNING 1)
		INSERT INTO history SELECT $2, $3 FROM fresh
		ON CONFLICT (key) DO UPDATE SET kinds = history.kinds || ' ' || excluded.kinds`, e.ID, e.Key, e.Kind)
	return err
}

// prune deletes the IDs of events that cannot come again. The period must be longer than the age
// of any backup that you may restore, and than the retention of a broker. An event that is set
// aside may have taken effect, so its ID stays for as long as the event does.
func (s *shop) prune(ctx context.Context) (found bool, err error) {
	deleted, err := s.db.Exec(ctx, `
		DELETE FROM handled WHERE event = ANY (ARRAY (
			SELECT event FROM handled
			WHERE created < now() - interval '90 days' AND NOT EXISTS (SELECT FROM outbox WHERE id = event)
			ORDER BY created LIMIT 1000 FOR UPDATE SKIP LOCKED))`)
	return deleted.RowsAffected() > 0, err
}
