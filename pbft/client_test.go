package pbft

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/transport"
)

func TestWaitingCommandsShareABatch(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		var callers errgroup.Group
		receipts := make([]Receipt, maxOperations+7)
		clients, ctx := []*Client{c.ann, c.connect("bob"), c.nodes["b"].client}, c.within(time.Minute)
		for i := range receipts {
			callers.Go(func() (err error) {
				receipts[i], err = clients[max(0, 2-i)].Propose(ctx, []byte("x"))
				return err
			})
		}
		c.NoError(callers.Wait())
		c.expect(strings.Repeat("x", len(receipts)))
		c.Less(c.nodes["a"].Status().Decided, uint64(15))
		for i, r := range receipts {
			c.Equal(fmt.Sprint(r.Index), string(r.Result))
			if i%100 < 2 {
				c.NoError(c.group.Verify([]byte("x"), r))
			}
		}
	})
}

func TestReceiptProvesNothingElse(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		good, command := c.propose(1, "x"), []byte("x")
		c.ErrorIs(c.group.Verify([]byte("y"), good), ErrBadReceipt)
		c.ErrorIs(Group{Name: "other", Members: c.group.Members}.Verify(command, good), ErrBadReceipt)
		c.ErrorIs(groupOf(5).Verify(command, good), ErrBadReceipt)
		for name, spoil := range map[string]func(*Receipt, *proof){
			"index":      func(r *Receipt, _ *proof) { r.Index++ },
			"result":     func(r *Receipt, _ *proof) { r.Result = nil },
			"batch":      func(_ *Receipt, p *proof) { p.number++ },
			"path":       func(_ *Receipt, p *proof) { p.path = nil },
			"one vote":   func(_ *Receipt, p *proof) { p.votes = p.votes[:1] },
			"vote twice": func(_ *Receipt, p *proof) { p.votes[1] = p.votes[0] },
			"no member":  func(_ *Receipt, p *proof) { p.votes[1].From = 4 },
		} {
			r, p := good, new(proof)
			c.NoError(decode(r.Proof, p.code))
			spoil(&r, p)
			r.Proof = encode(p.code)
			c.ErrorIs(c.group.Verify(command, r), ErrBadReceipt, name)
		}

		r, i, err := c.ann.do(c.within(time.Minute), operation{query: true})
		c.NoError(err)
		p := proof{r.number, append(r.tree.path(i), r.path...), r.votes}
		c.ErrorIs(c.group.Verify(nil, Receipt{r.first, r.results[i].data, encode(p.code)}), ErrBadReceipt, "a query is no command")
	})
}

func TestErrorsOfAClient(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		ctx := c.within(time.Minute)
		_, err := c.ann.Propose(ctx, make([]byte, MaxCommand+1))
		c.ErrorIs(err, ErrTooLarge)
		_, err = c.ann.Query(ctx, []byte("?"))
		c.EqualError(err, "pbft: query: unknown query")
		_, err = c.ann.Query(ctx, []byte("name"))
		c.ErrorIs(err, errResultsDiffer)

		c.propose(2, strings.Repeat("x", MaxCommand))
		answer, err := c.ann.Query(ctx, nil)
		c.NoError(err)
		c.Equal(largeResults, len(answer))
		c.propose(1, "x")
		_, err = c.ann.Query(ctx, nil)
		c.ErrorIs(err, ErrResultDropped)

		c.group.Clients["eve"] = publicOf("eve") // the nodes have their own copy
		_, err = c.connect("eve").Propose(ctx, nil)
		c.ErrorIs(err, ErrInvalid)
		c.NotErrorIs(err, ErrUncertain)

		c.NoError(c.ann.Close())
		_, err = c.ann.Propose(ctx, nil)
		c.ErrorIs(err, ErrClosed)
	})
}

// A deniedTransport fails the calls to some members, as tcp.Config.Allow does.
type deniedTransport struct {
	transport.Transport
	members string
}

func (t deniedTransport) Call(ctx context.Context, to, service string, request []byte) ([]byte, error) {
	if strings.Contains(t.members, to) {
		return nil, transport.ErrDenied
	}
	return t.Transport.Call(ctx, to, service, request)
}

func TestClientGivesUpWhenAnHonestMemberDeniesIt(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		for members, want := range map[string]error{"b": nil, "bc": transport.ErrDenied} {
			client, err := Connect(deniedTransport{c.ann.transport, members}, c.group, keyOf("ann"))
			c.NoError(err)
			defer client.Close()
			_, err = client.Propose(c.within(time.Minute), nil)
			c.ErrorIs(err, want)
			c.NotErrorIs(err, ErrUncertain)
		}
	})
}

func TestQueryThatPanicsIsAnError(t *testing.T) {
	s := setup{configure: func(_ string, config *Config) { config.StateMachine = newCounter() }}
	simulate(t, s, func(c *cluster) {
		_, err := c.ann.Query(c.within(time.Minute), nil)
		c.EqualError(err, "pbft: query: the StateMachine has panicked")
		c.pass(time.Second)
		c.crash(c.names...)
		c.start(c.names...) // the query is in their logs
		c.propose(1, "x")
		c.Contains(c.nodes["a"].Status().Warning, "index out of range")
		c.Contains(c.nodes["a"].Status().QueryPanic, "index out of range")
		c.pass(35 * time.Second)
		c.Empty(c.nodes["a"].Status().Warning)
	})
}

func TestOldRequestAfterAllHaveRestarted(t *testing.T) {
	for _, checkpoints := range []int{2, 1000} {
		simulate(t, setup{checkpoints: checkpoints}, func(c *cluster) {
			send := func(r *request) ([]byte, error) {
				return c.ann.transport.Call(c.within(time.Minute), "a", "pbft/test", encode(r.code))
			}
			first, second := requestOf("bob", 1, 1, "1"), requestOf("bob", 1, 2, "2")
			_, err := send(first)
			c.NoError(err)
			before, err := send(second)
			c.NoError(err)
			c.propose(1, "x")
			c.pass(time.Second)
			c.crash(c.names...)
			c.start(c.names...)

			after, err := send(second)
			c.NoError(err)
			c.True(bytes.Equal(before, after))
			_, err = send(first)
			c.ErrorContains(err, "later request")

			// A faulty primary proposes them again.
			c.ready(c.names...)
			inject(c.nodes["a"], first, second, second)
			c.propose(1, "y")
			c.expect("12xy")
		})
	}
}

func TestEvictedSessionIsNeverAppliedAgain(t *testing.T) {
	var table sessionTable
	other := &request{key: publicKey{1}}
	table.begin(other, 1)
	for i := range uint64(3 * maxSessions) {
		table.begin(&request{session: i, after: i}, i+1)
		for j := range i + 1 {
			if state, _ := table.lookup(&request{session: j, after: j}); state == fresh {
				t.Fatalf("request %d is new after request %d", j, i)
			}
		}
	}
	require.Len(t, table[0].sessions, maxSessions)
	state, _ := table.lookup(other)
	require.Equal(t, applied, state)
}

func TestClientContinuesAfterItsSessionWasEvicted(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		evict := func() {
			var others []*request
			for i := range uint64(maxSessions + 1) {
				decided := c.nodes["a"].Status().Decided
				others = append(others, &request{session: decided<<8 + i, after: decided})
				others[i].sign(c.ann.signer)
			}
			inject(c.nodes["a"], others...)
			c.pass(time.Second)
		}
		c.propose(1, "x")
		evict()
		_, err := c.ann.Propose(c.within(time.Minute), []byte("refused"))
		c.ErrorIs(err, errExpired)
		c.propose(1, "y")
		evict()
		c.pass(renewAfter)
		c.propose(1, "z")
		c.expect("xyz")
	})
}

// Each new session evicts one that was used in a later batch than the one before.
func TestNewClientsDoNotExpireEachOther(t *testing.T) {
	const clients = 8
	simulate(t, setup{}, func(c *cluster) {
		for i := range uint64(maxSessions + 1) {
			old := &request{session: i}
			old.sign(c.ann.signer)
			if inject(c.nodes["a"], old); i <= clients {
				c.pass(100 * time.Millisecond)
			}
		}
		c.pass(time.Second)
		var callers errgroup.Group
		before, ctx := c.nodes["a"].Status().Decided, c.within(time.Minute)
		for range clients {
			client, err := Connect(c.ann.transport, c.group, keyOf("ann"))
			c.NoError(err)
			defer client.Close()
			callers.Go(func() error {
				_, err := client.Propose(ctx, []byte("x"))
				return err
			})
		}
		c.NoError(callers.Wait())
		c.Less(c.nodes["a"].Status().Decided-before, uint64(clients))
	})
}

// A number that is too high would let the client's requests be replayed, and one that is too low
// would let them expire again.
func TestLiarCannotChooseTheBatchAfterWhichASessionBegins(t *testing.T) {
	expiredAt := func(number uint64) *provedReply {
		return &provedReply{reply: reply{expired: true, number: number}, statement: core.Statement{Number: number}, votes: make([]core.Vote, 1)}
	}
	for lie, want := range map[uint64]uint64{0: 70, math.MaxUint64: 71} {
		replies := []*provedReply{expiredAt(lie), expiredAt(70), nil, nil}
		r, err := tally(replies, *replies[1])
		require.NoError(t, err)
		require.Nil(t, r)
		replies[2] = expiredAt(71)
		r, err = tally(replies, *replies[2])
		require.NoError(t, err)
		require.Equal(t, reply{expired: true, number: want}, r.reply)
	}
}

func TestCommandIsRepeatedOnlyWhileACallerWaits(t *testing.T) {
	simulate(t, setup{}, func(c *cluster) {
		c.propose(1, "x")
		c.Partition(c.names, []string{"ann"})
		_, err := c.ann.Propose(c.within(time.Second), []byte("given up"))
		c.ErrorIs(err, ErrUncertain)
		c.Heal()
		c.propose(1, "y")
		c.expect("xy")
	})
}
