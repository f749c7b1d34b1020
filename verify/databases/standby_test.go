//go:build unix

package databases

import (
	"context"
	"flag"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

var long = flag.Bool("long", false, "run the tests with a frozen primary, and with a synchronous standby that is cut off")

func needLong(t *testing.T) {
	if !*long {
		t.Skip("needs -long")
	}
}

func TestNothingIsConfirmedThatASynchronousStandbyLacks(t *testing.T) {
	needLong(t)
	f := newFixture(t, pgtest.Start(t))
	p := newPipeline(t, f, f)
	standby := f.server.StartStandby(t)
	standby.CutOff(t)
	pgtest.Exec(t, f.url, `ALTER SYSTEM SET synchronous_standby_names = '*'`)
	f.server.Restart(t)

	pay := func(ctx context.Context) error {
		_, err := f.pay(ctx, "bob", "1", 1)
		return err
	}
	book := func(ctx context.Context) error {
		return f.book(ctx, pubsub.Message{Key: "alice", Headers: map[string]string{"parley.id": "1"}})
	}
	relay := func(ctx context.Context) error {
		_, err := f.relayBatch(ctx, p.log)
		return err
	}
	require.Error(t, f.giveUpOnStandby(t, pay))
	require.Error(t, f.giveUpOnStandby(t, book))
	const rows = `SELECT (SELECT count(*) FROM payments) + (SELECT count(*) FROM ledger)`
	require.Equal(t, 2, pgtest.Value[int](t, f.url, rows), "the primary shows both commits")

	assert.ErrorIs(t, f.giveUpOnStandby(t, pay), context.Canceled, "the repeated payment")
	assert.ErrorIs(t, f.giveUpOnStandby(t, book), context.Canceled, "the repeated message")
	assert.ErrorIs(t, f.giveUpOnStandby(t, relay), context.Canceled, "the relay")

	standby.Promote(t)
	f.Reset()
	require.Zero(t, pgtest.Value[int](t, f.url, rows), "the failover loses both commits")
	p.pay(t, 1, 1)
	p.deliver(t)
	p.requireExactLedger(t)
}

// giveUpOnStandby runs a call, and ends its context if it waits for the standby.
func (f fixture) giveUpOnStandby(t *testing.T, call func(context.Context) error) error {
	const waiting = `EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'SyncRep')`
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- call(ctx) }()
	require.Eventually(t, func() bool {
		return len(result) > 0 || pgtest.Value[bool](t, f.url, `SELECT `+waiting)
	}, time.Minute, 20*time.Millisecond)
	cancel()
	pgtest.Await(t, f.url, `SELECT NOT `+waiting)
	return <-result
}
