package pbft

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
)

var bulkCommand = strings.Repeat("x", 40_000)

func (c *cluster) secondsFor(command string) float64 {
	began := time.Now()
	c.propose(1, command)
	return time.Since(began).Seconds()
}

func TestCrashedPrimaryGetsNoGrace(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.propose(1, bulkCommand)
		c.crash("a")
		c.InDelta(1, c.secondsFor(bulkCommand), 0.2)
	})
}

func TestPrimaryThatOnlyAnswersIsReplaced(t *testing.T) {
	for command, seconds := range map[string]float64{"x": 1, bulkCommand[:10_000]: 1, bulkCommand: 7} {
		var stuck atomic.Bool
		primary := tap{
			send: func(string, *core.Message) bool { return !stuck.Load() },
			call: func(ctx context.Context, _ string, request []byte) error {
				if len(request) > bulkSize {
					<-ctx.Done()
				}
				return ctx.Err()
			},
		}
		simulate(t, setup{taps: map[string]tap{"a": primary}}, func(c *cluster) {
			c.propose(1, "x")
			stuck.Store(true)
			c.InDelta(seconds, c.secondsFor(command), 0.2)
		})
	}
}

// The member c gives up on the primary, and without it the view has no quorum.
func TestViewWithoutAQuorumGetsNoGrace(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.propose(1, "x")
		c.crash("d")
		c.Cut("a", "c")
		time.AfterFunc(1200*time.Millisecond, c.Heal)
		c.Less(c.secondsFor(bulkCommand), 2.5)
	})
}

func TestBulkRequestIsForwardedOnlyToAMemberThatLacksIt(t *testing.T) {
	var toOthers atomic.Int32
	backup := tap{call: func(_ context.Context, to string, request []byte) error {
		if len(request) > bulkSize && to != "a" {
			toOthers.Add(1)
		}
		return nil
	}}
	simulate(t, setup{taps: map[string]tap{"b": backup}}, func(c *cluster) {
		c.Cut("ann", "a")
		c.propose(1, "x")
		c.Less(c.secondsFor(bulkCommand), 0.6)
		c.Zero(toOthers.Load())
	})
}

func TestLostReplyIsFetchedAgain(t *testing.T) {
	for state, seconds := range map[string]float64{"x": 1, bulkCommand: 9} {
		simulate(t, setup{}, func(c *cluster) {
			c.propose(1, state)
			c.Partition(c.names, []string{"ann"})
			time.AfterFunc(time.Second/2, c.Heal)
			began := time.Now()
			answer, err := c.ann.Query(c.within(time.Minute), nil)
			c.NoError(err)
			c.Len(answer, len(state))
			c.InDelta(seconds, time.Since(began).Seconds(), 0.2)
		})
	}
}

func TestLargestInquiryIsNoBulkBody(t *testing.T) {
	q := inquiry{decided: 1 << 63}
	for range maxRequests {
		q.offers = append(q.offers, request{seq: 1 << 63, after: 1 << 63})
	}
	require.Less(t, len(encodePeerCall(inquiryCall, encode(q.code))), bulkSize)
}
