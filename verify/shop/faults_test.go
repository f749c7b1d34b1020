//go:build unix

package shop

import (
	"net"
	"net/http"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/verify/internal/pgtest"
)

func awaitCharge(t *testing.T, charged <-chan struct{}) {
	select {
	case <-charged:
	case <-time.After(time.Minute):
		t.Fatal("no card was charged")
	}
}

func TestKillsRestartsAndLostAnswers(t *testing.T) {
	t.Parallel()
	const rounds, perRound = 9, 30
	var charged [rounds]chan struct{}
	for round := range charged {
		charged[round] = make(chan struct{}, perRound)
	}
	s := startShop(t, 3, &provider{afterCharge: func(r *http.Request, customer int) {
		select {
		case charged[customer/perRound] <- struct{}{}:
		default:
		}
		switch customer % 4 {
		case 0:
			panic(http.ErrAbortHandler)
		case 1:
			<-r.Context().Done()
		}
	}})
	var customers sync.WaitGroup
	t.Cleanup(customers.Wait)
	for round := range rounds {
		for customer := round * perRound; customer < (round+1)*perRound; customer++ {
			if customer%5 == 0 { // asks only once, and leaves the order to the background job
				customers.Go(func() { s.ask(customer, customer) })
				continue
			}
			customers.Go(func() { s.order(customer, customer) })
			customers.Go(func() { s.order(customer, customer+1) })
		}
		for range 1 + 2*round { // each round fails at another stage of its orders
			awaitCharge(t, charged[round])
		}
		if round%4 == 1 {
			s.db.Restart(t)
		}
		s.replicas[round%3].Load().kill()
		s.startReplica(round % 3)
	}
	customers.Wait()
	// The next test waits for the events that a killed relay has hidden. This one saves the 10 s.
	pgtest.Exec(t, s.db.URL, "UPDATE outbox SET due = now() WHERE id IN (SELECT id FROM outbox WHERE due > now() FOR UPDATE SKIP LOCKED)")
	s.checkBooks()
}

func TestDatabaseThatStallsFor15Seconds(t *testing.T) {
	needLong(t)
	const orders = 200
	charged := make(chan struct{}, orders)
	s := startShop(t, 2, &provider{afterCharge: func(*http.Request, int) {
		select {
		case charged <- struct{}{}:
		default:
		}
	}})
	var customers sync.WaitGroup
	customers.Go(func() { s.orderAll(0, orders) })
	for range 20 {
		awaitCharge(t, charged)
	}
	s.db.Freeze(t)
	sleep(t, 15*time.Second)
	s.db.Thaw()
	customers.Wait()
	s.checkBooks()
}

// Random kills rarely hit this moment, so a lock holds the relay there.
func TestCrashBetweenBookingAndDeletingEvents(t *testing.T) {
	t.Parallel()
	s := startShop(t, 1, &provider{})
	conn, err := pgx.Connect(t.Context(), s.db.URL)
	require.NoError(t, err)
	defer func() { _ = conn.Close(t.Context()) }()
	_, err = conn.Exec(t.Context(), `
		SELECT pg_advisory_lock(1);
		CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN NULL; END';
		CREATE TRIGGER hold BEFORE DELETE ON outbox EXECUTE FUNCTION hold()`)
	require.NoError(t, err)
	s.orderAll(0, 20)
	pgtest.Await(t, s.db.URL, "SELECT EXISTS (SELECT FROM handled)")
	s.replicas[0].Load().kill()
	s.db.Restart(t)
	require.NotZero(t, s.count("outbox JOIN handled ON event = id"))
	s.startReplica(0)
	s.checkBooks()
}

func TestFailoverToAStandbyThatLacks100Events(t *testing.T) {
	t.Parallel()
	s := startShop(t, 2, &provider{})
	// The relay deletes the rows of the outbox, so the test keeps a copy.
	pgtest.Exec(t, s.db.URL, `
		CREATE TABLE written (id text, seq bigint);
		CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO written VALUES (NEW.id, NEW.seq); RETURN NULL; END';
		CREATE TRIGGER keep AFTER INSERT ON outbox FOR EACH ROW EXECUTE FUNCTION keep()`)
	standby := s.db.StartStandby(t)
	s.orderAll(0, 20)
	standby.CutOff(t)
	s.orderAll(20, 70)
	s.awaitJobs()
	oldIDs := pgtest.Value[[]string](t, s.db.URL, "SELECT array_agg(id) FROM written")
	oldNumbers := pgtest.Value[[]int](t, s.db.URL, "SELECT array_agg(seq) FROM written")

	standby.Promote(t)
	kept := s.count("written")
	require.Equal(t, 100, len(oldIDs)-kept, "the events that the standby lacks")
	s.orderAll(70, 130)
	s.orderAll(0, 70) // all earlier customers ask again
	s.checkBooks()

	// A consumer in another database would still have the old IDs, and skip an event that had one.
	reusedIDs := pgtest.Value[int](t, s.db.URL, "SELECT count(*) FROM written WHERE id = ANY ($1)", oldIDs) - kept
	reusedNumbers := pgtest.Value[int](t, s.db.URL, "SELECT count(*) FROM written WHERE seq = ANY ($1)", oldNumbers) - kept
	assert.Zero(t, reusedIDs, "new events with an old ID")
	assert.Positive(t, reusedNumbers, "the failover has not turned the sequence back")
	t.Logf("%d new events have the number of a lost one", reusedNumbers)
}

// When a commit times out while it waits for the standby, the primary shows its rows anyway.
func TestFailoverToASynchronousStandbyThatWasCutOff(t *testing.T) {
	needLong(t)
	s := startShop(t, 1, &provider{})
	standby := s.db.StartStandby(t)
	s.orderAll(0, 1)
	s.awaitJobs()
	standby.CutOff(t)
	pgtest.Exec(t, s.db.URL, "ALTER SYSTEM SET synchronous_standby_names = '*'")
	s.db.Restart(t)
	s.ask(1, 0)
	s.ask(1, 0) // finds the order, and must not charge it yet
	standby.Promote(t)
	s.checkBooks()
}

func TestFailoverBetweenBookingAndDeletingEvents(t *testing.T) {
	t.Parallel()
	s := startShop(t, 1, &provider{})
	pgtest.Exec(t, s.db.URL, "INSERT INTO outbox (key, kind, due) VALUES ('fast', 'placed', NULL), ('slow', 'placed', NULL)")
	standby := s.db.StartStandby(t)
	standby.CutOff(t)
	// The slow event keeps the batch open, and the replica is frozen during the failover.
	pgtest.Exec(t, s.db.URL, `
		CREATE FUNCTION hold() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(60); RETURN NULL; END';
		CREATE TRIGGER hold AFTER INSERT ON history FOR EACH ROW WHEN (NEW.key = 'slow') EXECUTE FUNCTION hold();
		UPDATE outbox SET due = now()`)
	pgtest.Await(t, s.db.URL, "SELECT EXISTS (SELECT FROM history)")
	replica := s.replicas[0].Load().cmd.Process
	require.NoError(t, replica.Signal(syscall.SIGSTOP))
	standby.Promote(t)
	pgtest.Exec(t, s.db.URL, "UPDATE outbox SET due = now()")
	sleep(t, time.Second) // the pool checks a connection that was idle for so long, and replaces it
	require.NoError(t, replica.Signal(syscall.SIGCONT))
	s.awaitJobs()
	assert.Equal(t, 2, s.count("history WHERE kinds = 'placed'"))
}

func TestSIGTERMFinishesARunningOrder(t *testing.T) {
	t.Parallel()
	charged := make(chan struct{}, 1)
	stopping := make(chan struct{})
	s := startShop(t, 1, &provider{afterCharge: func(r *http.Request, _ int) {
		charged <- struct{}{}
		select {
		case <-stopping:
		case <-r.Context().Done():
		}
	}})
	var customer sync.WaitGroup
	defer customer.Wait()
	customer.Go(func() { assert.True(t, s.ask(0, 0)) })
	awaitCharge(t, charged)
	r := s.replicas[0].Load()
	require.NoError(t, r.cmd.Process.Signal(syscall.SIGTERM))
	require.Eventually(t, func() bool {
		conn, err := net.Dial("tcp", r.address)
		if err == nil {
			conn.Close()
		}
		return err != nil
	}, time.Minute, 20*time.Millisecond)
	close(stopping)
	assert.NoError(t, r.cmd.Wait())
	assert.Equal(t, 1, s.count("orders WHERE state = 'paid'"))
}
