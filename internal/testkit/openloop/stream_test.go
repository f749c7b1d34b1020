package openloop

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestStreamCountsOnlyTheCallsOfItsWindow(t *testing.T) {
	for name, c := range map[string]struct {
		hanging, succeeded int // the first calls hang
		recovered          bool
	}{
		"in time":         {hanging: 200, succeeded: 100, recovered: true},
		"one call later":  {hanging: 201, succeeded: 99, recovered: true},
		"two calls later": {hanging: 202, succeeded: 98},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				stream := Stream{Rate: 100, Timeout: time.Minute, CountFrom: 2 * time.Second, Window: time.Second}
				tally := stream.Run(func(ctx context.Context, number int) error {
					if number < c.hanging {
						<-ctx.Done()
					}
					return ctx.Err()
				})
				lastFailure := time.Duration(c.hanging-1) * 10 * time.Millisecond
				require.Equal(t, Tally{100, c.succeeded, lastFailure, context.DeadlineExceeded}, tally)
				require.Equal(t, c.recovered, tally.CheckRecovered() == nil)
			})
		})
	}
}
