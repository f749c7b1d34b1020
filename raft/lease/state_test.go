package lease

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// A model is what the state should be: the requests of each name, in order.
type model struct {
	queues map[string][]modelRequest
	tokens map[string]Token // of the holders
}

type modelRequest struct{ session, number uint64 }

func (m *model) remove(remove func(name string, i int, r modelRequest) bool) {
	for name, queue := range m.queues {
		var kept []modelRequest
		for i, r := range queue {
			if !remove(name, i, r) {
				kept = append(kept, r)
			}
		}
		m.queues[name] = kept
	}
}

// grant gives leases to the first in the queues whose holders have changed.
func (m *model) grant(before map[string]modelRequest, index uint64) {
	for name, queue := range m.queues {
		switch {
		case len(queue) == 0:
			delete(m.tokens, name)
		case m.tokens[name] == 0 || queue[0] != before[name]:
			m.tokens[name] = Token(index)
		}
	}
}

func (m *model) holders() map[string]modelRequest {
	first := map[string]modelRequest{}
	for name, queue := range m.queues {
		if len(queue) > 0 {
			first[name] = queue[0]
		}
	}
	return first
}

// Random commands lead to the same queues and tokens as in the model. A snapshot continues
// like the original.
func TestStateAgreesWithModel(t *testing.T) {
	names := []string{"x", "y", "z"}
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		s, m := newState(), model{map[string][]modelRequest{}, map[string]Token{}}
		s.apply(1, &command{kind: beginEpoch})
		var open []uint64
		batches := map[uint64]uint64{}
		for index := uint64(2); index < 500; index++ {
			before := m.holders()
			var c command
			switch n := random.IntN(20); {
			case n == 0 || len(open) == 0:
				c = command{kind: openSession, node: fmt.Sprint("node", index)}
				open = append(open, index)
			case n == 1:
				i := random.IntN(len(open))
				c = command{kind: expireSessions, epoch: 1, sessions: []uint64{open[i]}}
				m.remove(func(_ string, _ int, r modelRequest) bool { return r.session == open[i] })
				open = slices.Delete(open, i, i+1)
			default:
				id := open[random.IntN(len(open))]
				batches[id]++
				c = command{kind: changeRequests, session: id, batch: batches[id]}
				for i := range uint64(1 + random.IntN(4)) {
					o := operation{operationKind(1 + random.IntN(3)), index*10 + i, names[random.IntN(3)]}
					switch queue := m.queues[o.name]; {
					case o.kind == release:
						if len(queue) > 0 {
							o.request = queue[random.IntN(len(queue))].number // perhaps that of another session
						}
						m.remove(func(_ string, _ int, r modelRequest) bool { return r == modelRequest{id, o.request} })
					case o.kind == acquire || len(queue) == 0:
						m.queues[o.name] = append(queue, modelRequest{id, o.request})
					}
					c.operations = append(c.operations, o)
				}
			}
			m.grant(before, index)
			first := s.apply(index, &c)
			if c.kind == changeRequests && random.IntN(5) == 0 {
				index++
				require.Equal(t, first.grants, s.apply(index, &c).grants, "the same batch again")
			}
			m.check(t, s)
			if random.IntN(10) == 0 {
				copied, err := decodeSnapshot(s.appendSnapshot(nil))
				require.NoError(t, err)
				s = copied
				m.check(t, s)
			}
		}
	}
}

func (m *model) check(t *testing.T, s *state) {
	t.Helper()
	total := 0
	for name, queue := range m.queues {
		var got []modelRequest
		for i, r := range s.queues[name] {
			got = append(got, modelRequest{r.session.id, r.number})
			require.Equal(t, i == 0, r.token != 0, "only the first holds the lease")
		}
		require.Equal(t, queue, got, name)
		require.Equal(t, m.tokens[name], s.holder(name).Token, name)
		total += len(queue)
	}
	require.Equal(t, total, s.requests)
}

func TestClosedSessionKeepsOnlyHeldLeases(t *testing.T) {
	s := newState()
	s.apply(1, &command{kind: openSession, node: "n"})
	s.apply(2, &command{kind: openSession, node: "other"})
	s.apply(3, &command{kind: changeRequests, session: 2, batch: 1, operations: []operation{{acquire, 1, "theirs"}}})
	s.apply(4, &command{kind: changeRequests, session: 1, batch: 1, operations: []operation{{acquire, 1, "held"}, {acquire, 2, "theirs"}}})
	s.apply(5, &command{kind: changeRequests, session: 1, batch: 2, operations: []operation{{kind: closeSession}, {acquire, 3, "late"}}})
	s.apply(6, &command{kind: changeRequests, session: 1, batch: 3, operations: []operation{{acquire, 4, "later"}}})
	require.Equal(t, Leader{"n", 4}, s.holder("held"), "the work may go on")
	require.Len(t, s.queues["theirs"], 1)
	require.Equal(t, 2, s.requests)

	s.apply(7, &command{kind: changeRequests, session: 2, batch: 2, operations: []operation{{release, 1, ""}, {kind: closeSession}, {acquire, 2, "late"}}})
	require.Nil(t, s.sessions[2])
	require.Equal(t, 1, s.requests)
}

func TestLimitsOfTheState(t *testing.T) {
	s := newState()
	index := uint64(0)
	apply := func(c command) result {
		index++
		return s.apply(index, &c)
	}
	for range MaxSessions {
		require.NotZero(t, apply(command{kind: openSession}))
	}
	require.Zero(t, apply(command{kind: openSession}))

	s.requests = MaxLeases - 1
	r := apply(command{kind: changeRequests, session: 1, batch: 1, operations: []operation{{acquire, 1, "last"}, {acquire, 2, "one more"}}})
	require.Equal(t, []grant{{true, Token(index)}, {}}, r.grants)
}

func TestTimers(t *testing.T) {
	existing := map[uint64]*session{1: {}, 2: {}, 3: {}}
	timers := newTimers(7, 10*time.Second)
	timers.start(1, 0)
	timers.start(2, time.Second)
	timers.start(3, 2*time.Second)
	require.False(t, timers.renew(4, 0), "an unknown session")
	expired, next := timers.expired(9*time.Second, existing)
	require.Empty(t, expired)
	require.Equal(t, 10*time.Second, next)

	require.True(t, timers.renew(1, 9*time.Second))
	expired, next = timers.expired(11*time.Second, existing)
	require.Equal(t, []uint64{2}, expired)
	require.Equal(t, 12*time.Second, next)
	require.False(t, timers.renew(2, 11*time.Second), "the command that removes it may be in the log")
	expired, _ = timers.expired(11*time.Second, existing)
	require.Equal(t, []uint64{2}, expired, "again, because the command may have been lost")
	delete(existing, 2)
	expired, _ = timers.expired(11*time.Second, existing)
	require.Empty(t, expired)
}
