package servertest_test

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/raft/lease"
	"github.com/parley-go/parley/server/servertest"
)

// The status shows the error until the next slot, which begins long after the run. Each process has a
// job of its own, because a restart forgets the error.
func TestErrorOfARareJobBreaksNoRule(t *testing.T) {
	if !*plantBugs {
		t.Skip("needs the flag -mutants")
	}
	var starts atomic.Int32
	servertest.Run(t, 1, withMistake(func(node *servertest.Node, _ *keySet) {
		s, name := node.Server, fmt.Sprint("report-", starts.Add(1))
		s.Go(func(ctx context.Context) error {
			return s.Leases.Every(ctx, name, 24*time.Hour, func(context.Context, time.Time, lease.Token) error {
				return errors.New("the mail server does not answer")
			})
		})
	}))
}
