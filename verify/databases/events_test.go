//go:build unix

package databases

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

func TestConsumerBooksEachEventOnce(t *testing.T) {
	runOnOneServer(t, map[string]func(*testing.T, fixture){
		"restored Log": func(t *testing.T, f fixture) {
			p := newPipeline(t, f, f)
			restoreLog(t, p)
			p.requireExactLedger(t)
		},
		"restored Log, offsets skip events": func(t *testing.T, f fixture) {
			p := newPipeline(t, f, f)
			p.book = database.bookByOffset
			require.Equal(t, 150-100, p.bookings(t, restoreLog(t, p)))
		},
		"late repeats": func(t *testing.T, f fixture) {
			p := newPipeline(t, f, f)
			repeatAfterWindow(t, p)
			p.requireExactLedger(t)
		},
		"late repeats, offsets book twice": func(t *testing.T, f fixture) {
			p := newPipeline(t, f, f)
			p.book = database.bookByOffset
			require.Equal(t, 2*20, p.bookings(t, repeatAfterWindow(t, p)))
		},
		"two relays and lost answers": testTwoRelays,
		"late commit":                 testLateCommit,
		"locks of other relays":       testLocksOfOtherRelays,
		"bad events":                  testBadEvents,
		"old IDs":                     testOldIDs,
		"open breaker":                testOpenBreaker,
		"rollout from offsets":        testRolloutFromOffsets,
		"rollout from numbers":        testRolloutFromNumbers,
	})
}

// restoreLog goes back to a backup that lacks 100 messages, and the acknowledgements of 10 more.
// It returns 150 later payments.
func restoreLog(t *testing.T, p *pipeline) []string {
	p.pay(t, 1, 10)
	_, err := p.producer.relayBatch(t.Context(), p.log)
	require.NoError(t, err)
	require.NoError(t, p.log.Close())
	backup := t.TempDir()
	require.NoError(t, os.CopyFS(backup, os.DirFS(p.dir)))
	p.openLog(t, p.dir, pubsub.LogConfig{})
	p.pay(t, 11, 110)
	p.deliver(t)

	p.openLog(t, backup, pubsub.LogConfig{})
	later := p.pay(t, 111, 260)
	p.deliver(t)
	return later
}

// repeatAfterWindow returns 20 payments whose rows the relay could not delete until the Log had
// forgotten their IDs.
func repeatAfterWindow(t *testing.T, p *pipeline) []string {
	p.openLog(t, p.dir, pubsub.LogConfig{DuplicateWindow: 100 * time.Millisecond})
	ids := p.pay(t, 1, 20)
	pgtest.Exec(t, p.producer.url, `
		CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE 'no %', TG_OP; END$$;
		CREATE TRIGGER refuse BEFORE DELETE ON outbox EXECUTE FUNCTION refuse()`)
	_, err := p.producer.relayBatch(t.Context(), p.log)
	require.ErrorContains(t, err, "DELETE")
	pgtest.Exec(t, p.producer.url, `DROP TRIGGER refuse ON outbox`)

	first, err := p.log.Append(t.Context(), "probe", "", nil, pubsub.ID("probe"))
	require.NoError(t, err)
	require.Eventually(t, func() bool {
		again, err := p.log.Append(t.Context(), "probe", "", nil, pubsub.ID("probe"))
		return err == nil && again > first+1
	}, time.Minute, 20*time.Millisecond)
	p.deliver(t)
	require.Equal(t, 40, countMessages(t, p.log))
	return ids
}

func countMessages(t *testing.T, log *pubsub.Log) (n int) {
	for _, err := range log.Read(t.Context(), topic, pubsub.Oldest) {
		require.NoError(t, err)
		n++
	}
	return n
}

// A faultyBroker calls afterAppend when a message is stored, and returns its error.
type faultyBroker struct {
	pubsub.Broker
	afterAppend func() error
}

func (b faultyBroker) Append(ctx context.Context, topic, key string, value []byte, headers ...pubsub.Header) (pubsub.Offset, error) {
	offset, err := b.Broker.Append(ctx, topic, key, value, headers...)
	return offset, errors.Join(err, b.afterAppend())
}

func testTwoRelays(t *testing.T, f fixture) {
	p := newPipeline(t, f, f)
	var appends atomic.Int64
	lossy := faultyBroker{p.log, func() error {
		if n := appends.Add(1); n == 5 || n == 25 {
			return io.ErrUnexpectedEOF
		}
		return nil
	}}
	p.pay(t, 1, 30)
	var relays sync.WaitGroup
	t.Cleanup(relays.Wait)
	for range 2 {
		db := connect(t, f.url)
		relays.Go(func() { db.relay(t.Context(), lossy) })
	}
	p.pay(t, 31, 60)
	f.server.Restart(t)
	f.Reset()
	p.pay(t, 61, 90)
	pgtest.Await(t, f.url, `SELECT NOT EXISTS (SELECT FROM outbox)`)
	require.Equal(t, 90, countMessages(t, p.log))
	f.proxy.LoseAnswer("COMMIT")
	p.consume(t, "ledger")
	p.requireExactLedger(t)
}

// An event with a lower number commits between the relay's query and its deletion.
func testLateCommit(t *testing.T, f fixture) {
	p := newPipeline(t, f, f)
	tx, err := f.Begin(t.Context())
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(t.Context()) }()
	require.NoError(t, addEvent(t.Context(), tx, "alice", []byte("late")))
	p.committed["alice"] = []string{"late"}
	p.pay(t, 1, 1)
	_, err = f.relayBatch(t.Context(), faultyBroker{p.log, func() error { return tx.Commit(t.Context()) }})
	require.NoError(t, err)
	p.deliver(t)
	p.requireExactLedger(t)
}

// Other relays are deleting the first event, and reading the second.
func testLocksOfOtherRelays(t *testing.T, f fixture) {
	p := newPipeline(t, f, f)
	p.pay(t, 1, 2)
	ctx := t.Context()
	tx, err := f.Begin(ctx)
	require.NoError(t, err)
	defer func() { _ = tx.Rollback(ctx) }()
	_, err = tx.Exec(ctx, `DELETE FROM outbox WHERE seq = 1; SELECT FROM outbox FOR KEY SHARE`)
	require.NoError(t, err)
	_, err = f.relayBatch(ctx, faultyBroker{p.log, func() error { return tx.Commit(ctx) }})
	require.NoError(t, err)
	require.Equal(t, 1, countMessages(t, p.log))
}

func testBadEvents(t *testing.T, f fixture) {
	require.ErrorIs(t, f.transact(t.Context(), pgx.ReadCommitted, func(tx pgx.Tx) error {
		return addEvent(t.Context(), tx, "alice", make([]byte, pubsub.MaxValue+1))
	}), errRefused)

	p := newPipeline(t, f, f)
	_, err := p.log.Append(t.Context(), topic, "alice", []byte("without an ID"))
	require.NoError(t, err)
	p.pay(t, 1, 3)
	p.deliver(t)
	p.requireExactLedger(t)
	status, err := p.log.Status(t.Context(), topic, "ledger")
	require.NoError(t, err)
	require.Equal(t, 1, status.DeadLetters)
}

func testOldIDs(t *testing.T, f fixture) {
	pgtest.Exec(t, f.url, `INSERT INTO handled VALUES ('old', now() - interval '91 days'), ('recent', now() - interval '89 days')`)
	require.NoError(t, f.forgetOldIDs(t.Context()))
	require.Equal(t, []string{"recent"}, pgtest.Value[[]string](t, f.url, `SELECT array_agg(id) FROM handled`))
}

func testOpenBreaker(t *testing.T, f fixture) {
	p := newPipeline(t, f, f)
	p.pay(t, 1, 3)
	guard, err := breaker.New(breaker.Config{Consecutive: 1, OpenFor: time.Hour})
	require.NoError(t, err)
	require.Error(t, breaker.Run(t.Context(), guard, func(context.Context) error { return io.EOF }))
	rejecting := database{f.Pool, guard}
	_, err = rejecting.relayBatch(t.Context(), p.log) // does not pass the guard
	require.NoError(t, err)
	require.Equal(t, 3, countMessages(t, p.log))
	for m, err := range p.log.Read(t.Context(), topic, pubsub.Oldest) {
		require.NoError(t, err)
		require.ErrorIs(t, rejecting.book(t.Context(), m), breaker.ErrOpen)
	}
	p.deliver(t)
	p.requireExactLedger(t)
}

// The old consumer settles one message, and stops before it has acknowledged the second.
func testRolloutFromOffsets(t *testing.T, f fixture) {
	p := newPipeline(t, f, f)
	p.book = database.bookByOffset
	settled := p.pay(t, 1, 1)
	p.deliver(t)
	unsettled := p.pay(t, 2, 2)
	_, err := f.relayBatch(t.Context(), p.log)
	require.NoError(t, err)
	for m, err := range p.log.Read(t.Context(), topic, pubsub.Offset(2)) {
		require.NoError(t, err)
		require.NoError(t, f.bookByOffset(t.Context(), m))
	}
	p.book = database.book
	p.deliver(t)
	require.Equal(t, 1, p.bookings(t, settled))
	require.Equal(t, 2, p.bookings(t, unsettled))
}

// The old relay stops before it has deleted the first of two rows.
func testRolloutFromNumbers(t *testing.T, f fixture) {
	p := newPipeline(t, f, f)
	ids := p.pay(t, 1, 2)
	_, err := f.relayByNumber(t.Context(), faultyBroker{p.log, func() error { return io.EOF }})
	require.ErrorIs(t, err, io.EOF)
	p.deliver(t)
	require.Equal(t, 2, p.bookings(t, ids[:1]))
	require.Equal(t, 1, p.bookings(t, ids[1:]))
}
