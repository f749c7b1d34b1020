package recovery

import (
	"context"
	"errors"
	"time"

	"github.com/parley-go/parley/ratelimit"
	"github.com/parley-go/parley/ratelimit/shared"
	"github.com/parley-go/parley/transport"
)

// ampleLimit is above the rate of all rows.
var ampleLimit = ratelimit.Per(1000, time.Second)

// A fallback says what a limiter does without the owner of a key.
type fallback bool

const (
	failClosed fallback = true
	useShare   fallback = false
)

func sixKeys(number int) string { return manyKeys(number % 6) }

func sharedTake(key keyFunc, f fallback) program {
	return func(n *node) call {
		config := shared.Config{Transport: n.listen(), Ring: newRing(), Limit: ampleLimit, Burst: 1000, FailClosed: f == failClosed}
		l := closeAtStop(n, must(shared.Start(config)))
		return func(ctx context.Context, number int) error {
			decision, err := l.Take(ctx, key(number), 1)
			if err == nil && !decision.Allowed {
				return errors.New("the limiter has denied the call")
			}
			return err
		}
	}
}

// A remoteStore is like ratelimit/redis: a call takes a round trip, and times out after a second.
type remoteStore struct {
	ratelimit.Store
	transport transport.Transport
}

func (s remoteStore) Take(ctx context.Context, key string, n int) (ratelimit.Decision, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if err := callEcho(ctx, s.transport, "a"); err != nil {
		return ratelimit.Decision{}, err
	}
	return s.Store.Take(ctx, key, n)
}

func storeWaiter(n *node, maxWait time.Duration) call {
	buckets := must(ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: ampleLimit, Burst: 100}))
	return unnumbered(ratelimit.NewWaiter(remoteStore{buckets, n.listen()}, "quota", maxWait).Wait)
}

func boundedWaiter(n *node) call   { return storeWaiter(n, n.cell.timeout/2) }
func unboundedWaiter(n *node) call { return storeWaiter(n, 0) }
