package pbft

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/transport/sim"
)

// await lets virtual time pass until a condition holds for the status of a node.
func (c *cluster) await(name string, limit time.Duration, holds func(Status) bool) {
	c.T().Helper()
	start := time.Now()
	for !holds(c.nodes[name].Status()) {
		c.Less(time.Since(start), limit, "%+v", c.nodes[name].Status())
		c.pass(50 * time.Millisecond)
	}
}

// The liar b sends one decision in each round trip between d and the honest members. At that rate,
// d would need more than 10 s.
func TestLiarCannotHoldANodeWithSingleDecisions(t *testing.T) {
	groups := []string{"keeps deciding"}
	if os.Getenv("SIM_SEEDS") != "" {
		groups = append(groups, "is idle", "needs the node")
	}
	for _, group := range groups {
		t.Run("group "+group, func(t *testing.T) {
			var silent atomic.Bool
			liar := tap{send: func(string, *core.Message) bool { return !silent.Load() }}
			liar.answer = func(service string, request, response []byte) []byte {
				var h history
				if _, ok := isFetch(service, request, fetchDecisions); !ok || decode(response, h.code) != nil || len(h.decisions) < 2 {
					return response
				}
				time.Sleep(400 * time.Millisecond)
				h.decisions = h.decisions[:1]
				return encode(h.code)
			}
			simulate(t, setup{taps: map[string]tap{"b": liar}}, func(c *cluster) {
				c.Partition([]string{"d"}, []string{"a", "b", "c", "ann"})
				c.propose(30, strings.Repeat("x", bulkSize/4))
				c.pass(time.Second)
				behind, decided := c.nodes["d"].Status().Decided, c.nodes["a"].Status().Decided
				c.Heal()
				c.Cut("d", "a")
				c.Cut("d", "c")
				c.await("d", time.Minute, func(s Status) bool { return s.Decided > behind })
				c.Heal()
				for _, honest := range []string{"a", "c"} {
					c.Link("d", honest).Set(sim.Faults{Delay: sim.Constant(500 * time.Millisecond)})
				}
				silent.Store(group == "needs the node")
				if group != "is idle" {
					defer repeat(400*time.Millisecond, func(ctx context.Context) { c.ann.Propose(ctx, nil) })()
				}
				c.await("d", 5*time.Second, func(s Status) bool { return s.Decided >= decided })
			})
		})
	}
}

// All members are honest, and d gets each proposal a little later than the others.
func TestLateMemberFetchesFewBatchesTwice(t *testing.T) {
	const batches, size = 40, bulkSize + 1
	var fetched atomic.Int64
	counting := tap{answer: func(service string, request, response []byte) []byte {
		if _, ok := isFetch(service, request, fetchDecisions); ok {
			fetched.Add(int64(len(response)))
		}
		return response
	}}
	s := setup{taps: map[string]tap{"a": counting, "b": counting, "c": counting}}
	s.network.Faults.Delay = sim.Constant(20 * time.Millisecond)
	simulate(t, s, func(c *cluster) {
		far := sim.Faults{Delay: sim.Constant(150 * time.Millisecond), Bandwidth: bytesPerUnit}
		for _, name := range c.names[:3] {
			c.Link(name, "d").Set(far)
			c.Link("d", name).Set(far)
		}
		c.propose(batches, strings.Repeat("x", size))
		c.LessOrEqual(fetched.Load()/size, int64(batches/10))
	})
}

// transferFromSlowMember runs a test when d has begun to transfer some pieces. Member b needs 0.9 s
// for each. A call for a piece fails if refuse returns an error.
func transferFromSlowMember(t *testing.T, pieces int, refuse func(member string) error, test func(*cluster)) {
	s := setup{checkpoints: 1, configure: func(_ string, config *Config) { config.StateMachine = newCounter() }}
	var behind atomic.Bool
	s.taps = map[string]tap{"d": {call: func(_ context.Context, to string, request []byte) error {
		if _, ok := isFetch("pbft-peer/test", request, fetchPiece); !ok || !behind.Load() {
			return nil
		}
		if to == "b" {
			time.Sleep(900 * time.Millisecond)
		}
		return refuse(to)
	}}}
	simulate(t, s, func(c *cluster) {
		c.Partition([]string{"d"}, []string{"a", "b", "c", "ann"})
		behind.Store(true)
		c.propose(1, fmt.Sprint("pad ", (pieces-1)*pieceSize))
		c.pass(time.Second)
		c.Heal()
		c.await("d", time.Minute, func(s Status) bool { return strings.Contains(s.Problem, "fetching") })
		test(c)
	})
}

// From b alone, the transfer would take 9 s.
func TestTransferReturnsToMembersThatHaveFailed(t *testing.T) {
	for name, failure := range map[string]error{"checkpoint not yet saved": errNoCheckpoint, "no answer": context.DeadlineExceeded} {
		t.Run(name, func(t *testing.T) {
			var recovered atomic.Bool
			refuse := func(member string) error {
				if member == "b" || recovered.Load() {
					return nil
				}
				return failure
			}
			transferFromSlowMember(t, 10, refuse, func(c *cluster) {
				c.pass(2 * time.Second)
				recovered.Store(true)
				c.await("d", 3*time.Second, func(s Status) bool { return s.Decided == c.nodes["a"].Status().Decided })
			})
		})
	}
}

func TestTransferFromOneSlowMemberEnds(t *testing.T) {
	const pieces = 10
	var sent, refused atomic.Int32
	refuse := func(member string) error {
		if member == "b" {
			sent.Add(1)
			return nil
		}
		refused.Add(1)
		return errNoCheckpoint
	}
	transferFromSlowMember(t, pieces, refuse, func(c *cluster) {
		c.await("d", pieces*time.Second, func(s Status) bool { return s.Decided == c.nodes["a"].Status().Decided })
		c.EqualValues(pieces, sent.Load(), "the transfer does not begin again")
		c.LessOrEqual(refused.Load(), int32(2*4), "the pauses between the calls to a and c grow")
	})
}
