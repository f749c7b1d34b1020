package servertest_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server/servertest"
)

func TestPanicOfAJobIsReported(t *testing.T) {
	failure := servertest.Failure(t, 1, withMistake(func(node *servertest.Node, _ *keySet) {
		s := node.Server
		s.Go(func(ctx context.Context) error {
			return s.Leases.Every(ctx, "report", time.Second, func(context.Context, time.Time, lease.Token) error { panic("no template") })
		})
	}))
	require.Contains(t, failure, "breaks invariant 9: a periodic job does not panic")
	require.Contains(t, failure, "no template")
}
