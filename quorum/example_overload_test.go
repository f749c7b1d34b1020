package quorum_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/parley-go/parley/breaker"
	"github.com/parley-go/parley/quorum"
)

// A guard refuses the writes that the nodes cannot finish in time, so that the others still succeed in an
// overload. Give each node one guard for all its writes. docs/overload.md explains the settings.
func Example_overload() {
	stores, stop := startStores()
	defer stop()
	guard, err := breaker.NewAdaptive(breaker.AdaptiveConfig{
		Min:       20, // twice the usual number of concurrent calls
		Algorithm: breaker.Gradient{MaxLatency: 500 * time.Millisecond},
		WaitFor:   3 * time.Second,
		Waiting:   10_000,
	})
	if err != nil {
		panic(err)
	}

	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	_, err = breaker.Do(ctx, guard, func(ctx context.Context) (quorum.Version, error) {
		return stores["a"].Put(ctx, "colour", []byte("red"), quorum.Version{})
	})
	switch {
	case errors.Is(err, breaker.ErrRejected):
		fmt.Println("overloaded, and nothing has changed") // answer with 503
	case err != nil:
		fmt.Println(err)
	default:
		fmt.Println("stored")
	}
	// Output: stored
}
