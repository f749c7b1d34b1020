package pubsub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"time"

	"github.com/parley-go/parley/internal/rng"
	"github.com/parley-go/parley/internal/validate"
	"github.com/parley-go/parley/retry"
)

// A Handler processes one message for a group. Its result is the acknowledgement:
//
//   - nil settles the message.
//   - An error delivers the message again after Group.Backoff, or after the time given to
//     [retry.After]. A panic counts as an error.
//   - An error marked with [retry.Permanent] moves the message to the dead letters. So does
//     any error in the last of Group.MaxDeliveries.
//
// ctx has the values of the context of Consume. It ends before the broker gives the
// message to another handler. A result that arrives after that is ignored.
type Handler func(ctx context.Context, m Message) error

// Group names a group and configures one of its consumers. Only Name is required. The
// settings may change from one call of Consume to the next.
type Group struct {
	// Name identifies the group within its topic. See [CheckName].
	Name string

	// Start is where a new group begins. An existing group continues where it stopped. The
	// default is Oldest. An offset outside of the topic means its nearest end.
	Start Position

	// Concurrent is how many handlers this consumer runs at the same time, up to 10,000.
	// The default is 1.
	Concurrent int

	// MaxDeliveries is how often a message is delivered before it becomes a dead letter.
	// Deliveries count also if their lease is lost, for example in a crash. The default is
	// 10. Use math.MaxInt to retry without end.
	MaxDeliveries int

	// Backoff computes the wait after a failed delivery. The default doubles from 1 s to
	// 1 min, with retry.EqualJitter.
	Backoff retry.Backoff

	// Lease is how long the broker waits for a consumer that has crashed or is cut off,
	// before it gives the consumer's messages to others. Handlers may run longer, because
	// Consume renews their leases. Choose several times the longest sync of the disk plus the
	// time that a message needs on the network. From 100 ms to 1 h. The default is 10 s.
	Lease time.Duration

	// MaxRun is how long a handler may run. Then its context ends, and its lease is no
	// longer renewed. The default is 10 min.
	MaxRun time.Duration

	// Window is how many unsettled messages the broker tracks for the group, up to
	// 1,000,000. Later messages wait until there is room: see Status.WindowFull. The
	// default is 10,000.
	Window int

	// Logger gets a warning for each failed delivery, and when the broker becomes
	// unreachable. The default logs nothing.
	Logger *slog.Logger

	// Grace is how long running handlers may continue after the context of Consume has ended.
	// Their leases are renewed meanwhile. By default their contexts end at once.
	Grace time.Duration
}

const maxConcurrent = 10_000

// WithDefaults returns g with defaults in place of zero values, or an ErrInvalid.
// Implementations of Broker call it.
func (g Group) WithDefaults() (Group, error) {
	if g.Start == nil {
		g.Start = Oldest
	}
	if g.Backoff == nil {
		g.Backoff = retry.Exponential{Initial: time.Second, Max: time.Minute, Jitter: retry.EqualJitter}
	}
	if g.Logger == nil {
		g.Logger = slog.New(slog.DiscardHandler)
	}
	g.Concurrent = cmp.Or(g.Concurrent, 1)
	g.MaxDeliveries = cmp.Or(g.MaxDeliveries, 10)
	g.Lease = cmp.Or(g.Lease, 10*time.Second)
	g.MaxRun = cmp.Or(g.MaxRun, 10*time.Minute)
	g.Window = cmp.Or(g.Window, 10_000)
	if err := (&retry.Policy{Backoff: g.Backoff}).Check(); err != nil {
		return g, fmt.Errorf("%w: Group.Backoff: %w", ErrInvalid, err)
	}
	return g, g.check()
}

func (g Group) check() error {
	check := validate.New(ErrInvalid, "Group")
	check.Field(g.Concurrent >= 0 && g.Concurrent <= maxConcurrent, "Concurrent", g.Concurrent, "from 1 to 10,000")
	check.Field(g.MaxDeliveries > 0, "MaxDeliveries", g.MaxDeliveries, "at least 1")
	check.Field(g.Lease >= 100*time.Millisecond && g.Lease <= time.Hour, "Lease", g.Lease, "from 100ms to 1h")
	check.Field(g.MaxRun >= 0, "MaxRun", g.MaxRun, "positive")
	check.Field(g.Grace >= 0, "Grace", g.Grace, "at least 0")
	check.Field(g.Window > 0 && g.Window <= 1_000_000, "Window", g.Window, "from 1 to 1,000,000")
	_, startErr := positionOf(g.Start)
	return errors.Join(CheckName("group", g.Name), startErr, check.Err())
}

// RetryDelay returns how long a message waits after a delivery has failed with err. If ok
// is false, the message becomes a dead letter. Implementations of Broker call it on the
// result of WithDefaults.
func (g Group) RetryDelay(delivery int, err error) (delay time.Duration, ok bool) {
	if delivery >= g.MaxDeliveries {
		return 0, false
	}
	// A Backoff needs the previous delay, which is not stored. So compute the recent delays again.
	for n := max(delivery-16, 1); n <= delivery; n++ {
		delay = max(g.Backoff.Delay(n, delay, rng.Uint64()), 0)
	}
	return retryDelayFor(err, delay)
}

func isPermanent(err error) bool {
	_, again := retryDelayFor(err, 0)
	return !again
}

// retryDelayFor returns how long package retry would wait after an error, given a back-off. It
// begins a retry and cancels it, so that errors mean the same in both packages.
func retryDelayFor(err error, backoff time.Duration) (wait time.Duration, again bool) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	_ = retry.Run(ctx, retry.Policy{
		Backoff:       retry.Constant(backoff),
		MaxRetryAfter: math.MaxInt64,
		Retryable:     func(error) bool { return true },
		OnRetry: func(_ context.Context, _ int, _ error, d time.Duration) {
			wait, again = d, true
			cancel()
		},
	}, func(context.Context) error { return handlerError{err} })
	return wait, again
}

// A handlerError makes a rejection by a breaker look like an ordinary error. Package retry
// stops at an open breaker, but a message can wait until the breaker closes.
type handlerError struct{ error }

func (e handlerError) Unwrap() error { return e.error }
func (handlerError) Rejected() bool  { return false }

// A DeadLetter is a message that a group has given up on. It is kept until Redeliver or
// Discard is called, even if retention deletes the message from the topic.
type DeadLetter struct {
	Message        // Delivery is the number of the last delivery
	Reason  string // the text of the handler's last error, or that of ErrLeaseLost

	// Redeliver removes the dead letter and gives the message to its group again, with the
	// same Offset and with Delivery 1. Later messages of its key may have been handled by
	// then. The error is ErrNotFound if the dead letter was removed before.
	Redeliver func(context.Context) error `json:"-"`

	// Discard removes the dead letter. The error is ErrNotFound if it was removed before.
	Discard func(context.Context) error `json:"-"`
}

// Status describes a group. Each unsettled message counts as Waiting, Leased or Retrying.
type Status struct {
	Waiting     int // messages that wait for a consumer, or for an earlier message of their key
	Leased      int // messages that handlers are working on
	Retrying    int // messages that have failed and wait for the end of their back-off
	DeadLetters int // messages that the group has given up on
	Dropped     int // messages that retention has deleted before they were settled, in total

	Oldest     Offset    // the lowest unsettled offset, or 0 if all messages are settled
	OldestTime time.Time // the Time of that message

	// The other fields explain why a group makes no progress.

	Consumers       int    // calls of Consume that were in contact within their Group.Lease
	BlockedKeys     int    // keys with messages that wait behind a Retrying message
	WindowFull      bool   // messages wait because Group.Window is reached
	DeadLettersFull bool   // messages wait because LogConfig.MaxDeadLetters is reached
	LastError       string // the error of the latest failed delivery; a restart of the broker clears it

	// These fields count only the Waiting messages that the group's consumers have reached.

	Delayed       int    // messages that wait for the time of their DeliverAt
	HotKey        string // the key with the most messages that wait for an earlier one
	HotKeyWaiting int    // how many those are
}

// Unsettled returns how many messages the group has yet to settle.
func (s Status) Unsettled() int { return s.Waiting + s.Leased + s.Retrying }
