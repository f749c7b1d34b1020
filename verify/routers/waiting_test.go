package routers

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/retry"
)

// withWaitingDuplicate sends a second request while the first one runs, for each router, store and handler.
func withWaitingDuplicate(t *testing.T, routers []router, check func(t *testing.T, s *service, first, second response)) {
	stores := map[string]func() retry.Store{"memory": func() retry.Store { return nil }, "Store": newMapStore}
	for _, router := range routers {
		for store, newStore := range stores {
			for _, h := range handlers {
				if h.isWebSocket() {
					continue
				}
				runInVirtualTime(t, router.name+"/"+store+"/"+h.name, func(t *testing.T) {
					once := newDeduplicator(newStore())
					s := &service{parley: []middleware{once.Middleware}, handler: h, takes: time.Second}
					s.neighbours.outside = []kind{recovery}
					built := router.build(s)
					responses := make(chan response, 1)
					go func() { responses <- call(built) }()
					synctest.Wait()
					second := call(built)
					first := <-responses
					require.Equal(t, h.status, first.status)
					check(t, s, first, second)
				})
			}
		}
	}
}

// runsForTwoRequests returns how often the handler must run behind a Deduplicator.
func runsForTwoRequests(s *service) int64 {
	if s.handler.refuses {
		return 2
	}
	return 1
}

func runInVirtualTime(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
}

func TestWaitingDuplicateGetsTheFirstResponse(t *testing.T) {
	withWaitingDuplicate(t, routers, func(t *testing.T, s *service, first, second response) {
		if leavesOutcomeUnknown(s) {
			require.Equal(t, 409, second.status)
		} else {
			require.Equal(t, first, second)
		}
		require.Equal(t, runsForTwoRequests(s), s.runs.Load())
	})
}

func TestNoResponseIsInventedWithoutTheAdapters(t *testing.T) {
	withWaitingDuplicate(t, routersWithoutAdapters, func(t *testing.T, s *service, first, second response) {
		if second != first {
			require.Equal(t, 409, second.status)
			require.Contains(t, second.body, "outcome is unknown")
		}
		require.LessOrEqual(t, s.runs.Load(), runsForTwoRequests(s))
	})
}
