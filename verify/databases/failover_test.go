//go:build unix

package databases

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pubsub"
	"github.com/parley-go/parley/verify/internal/pgtest"
)

// The standby lacks the last 100 payments. The ledger is on another server, except in one pipeline.
func TestOutboxLosesNoEventAfterAFailover(t *testing.T) {
	t.Parallel()
	failing, steady := pgtest.Start(t), pgtest.Start(t)
	byUUID := newPipeline(t, newFixture(t, failing), newFixture(t, steady))
	byNumber := newPipeline(t, newFixture(t, failing), newFixture(t, steady))
	byNumber.relayBatch = database.relayByNumber
	failingLedger := newPipeline(t, newFixture(t, steady), newFixture(t, failing))
	pipelines := []*pipeline{byUUID, byNumber, failingLedger}

	standby := failing.StartStandby(t)
	for _, p := range pipelines {
		p.pay(t, 1, 10) // these rows return to the outbox, because the standby misses their deletion
	}
	standby.CutOff(t)
	lost := map[*pipeline][]string{}
	for _, p := range pipelines {
		lost[p] = p.pay(t, 11, 110)
		p.deliver(t)
	}
	standby.Promote(t)
	for _, p := range pipelines {
		p.producer.Reset()
		p.consumer.Reset()
	}

	t.Run("UUIDs lose nothing", func(t *testing.T) {
		p := byUUID
		require.Equal(t, 10, p.producer.debited(t))
		p.pay(t, 111, 210)
		p.deliver(t)
		p.requireExactLedger(t)

		require.Equal(t, lost[p], p.pay(t, 11, 110), "a provider must get the same keys again")
		p.deliver(t)
		p.requireExactLedger(t) // with a second event for each payment that was lost and made again
		p.pay(t, 1, 210)
		require.Equal(t, 210, p.producer.debited(t))
	})
	t.Run("serial numbers hold up or lose events", func(t *testing.T) {
		p := byNumber
		later := p.pay(t, 111, 210)
		var err error
		for found := true; found && err == nil; {
			found, err = p.relayBatch(p.producer.database, t.Context(), p.log)
		}
		if err != nil { // a number that is reused for the same account is dropped instead
			require.ErrorIs(t, err, pubsub.ErrInvalid)
		}
		p.consume(t, "ledger")
		booked := p.bookings(t, later)
		t.Logf("%d of 100 new events are not booked: %v", 100-booked, err)
		require.LessOrEqual(t, booked, 33, "a sequence logs only 32 numbers in advance")
	})
	t.Run("a new group repairs the ledger", func(t *testing.T) {
		p := failingLedger
		p.deliver(t)
		require.Zero(t, p.bookings(t, lost[p]))
		p.consume(t, "repair")
		p.requireExactLedger(t)
	})
}
