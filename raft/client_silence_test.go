package raft_test

// This file tests when a caller that gives up makes the client look for another leader.

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/testkit/openloop"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport"
)

// No call waits for half an election timeout, so none starts the watch of the link.
func TestShortCallsLeaveASilentLeader(t *testing.T) {
	for name, newCall := range map[string]func(*servedGroup) openloop.Call{
		"Propose": func(g *servedGroup) openloop.Call { return g.command("") },
		"Query":   func(g *servedGroup) openloop.Call { return g.query("") },
		"Session": func(g *servedGroup) openloop.Call {
			return withData(must(g.client.NewSession(context.Background())).Propose, "")
		},
	} {
		for ending, cancel := range map[string]bool{"cancelled": true, "deadline": false} {
			t.Run(name+"/"+ending, func(t *testing.T) {
				farNetwork.run(t, func(t *testing.T, g *servedGroup) {
					call := newCall(g)
					g.meetLeader()
					g.silenceLeader()
					calls := pacedCalls{count: 24, gap: 500 * time.Millisecond, timeout: 400 * time.Millisecond, cancel: cancel}
					requireSuccessFrom(t, 20, calls.run(call))
				})
			})
		}
	}
}

// The pings have closed the connection while no call was waiting, so each call ends during a dial.
func TestCancelledCallsLeaveALeaderThatCannotBeDialled(t *testing.T) {
	tcpNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.meetLeader()
		g.silenceLeader()
		time.Sleep(10 * time.Second)
		calls := pacedCalls{count: 10, gap: 503 * time.Millisecond, timeout: 303 * time.Millisecond, cancel: true}
		requireSuccessFrom(t, 2, calls.run(g.command("")))
	})
}

// A deadline needs no silence, so a caller with few attempts gets through after an idle time.
func TestOneDeadlineIsEnoughToLeaveASilentLeader(t *testing.T) {
	tcpNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.meetLeader()
		g.silenceLeader()
		time.Sleep(10 * time.Second)
		calls := pacedCalls{count: 3, gap: 51 * time.Millisecond, timeout: 50 * time.Millisecond}
		requireSuccessFrom(t, 1, calls.run(g.query("")))
	})
}

// The client's own transport refuses the large queries, which is no answer of the leader.
func TestRefusedQueriesDoNotKeepASilentLeader(t *testing.T) {
	large := make([]byte, transport.DefaultMaxMessage+1)
	farNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.meetLeader()
		g.silenceLeader()
		time.Sleep(10 * time.Second)
		call := pacedCalls{count: 1, gap: time.Second, timeout: 300 * time.Millisecond, cancel: true}
		for range 2 {
			_, err := g.client.Query(context.Background(), large)
			require.ErrorIs(t, err, transport.ErrTooLarge)
			require.ErrorIs(t, call.run(g.command(""))[0], context.Canceled)
		}
		requireSuccessFrom(t, 0, call.run(g.command("")))
	})
}

// hurriedCall has time for a call on farNetwork, but not for a search before it.
var hurriedCall = pacedCalls{count: 1, gap: time.Second, timeout: 220 * time.Millisecond}

// The client never sees the answer to a cancelled call, such as the loser of a hedged pair. The idle
// time after it is not silence.
func TestOneCancelledCallStartsNoSearch(t *testing.T) {
	farNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.meetLeader()
		for range 3 {
			loser := pacedCalls{count: 1, gap: 3 * time.Second, timeout: 10 * time.Millisecond, cancel: true}
			require.ErrorIs(t, loser.run(g.command(""))[0], context.Canceled)
			requireSuccessFrom(t, 0, hurriedCall.run(g.command("")))
		}
	})
}

func TestLongPollStartsNoSearch(t *testing.T) {
	farNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.meetLeader()
		var poll sync.WaitGroup
		defer poll.Wait()
		poll.Go(func() { must(g.client.Query(context.Background(), []byte("3s"))) })
		time.Sleep(700 * time.Millisecond)
		for range 4 {
			requireSuccessFrom(t, 0, hurriedCall.run(g.command("")))
		}
	})
}

// A command takes 760 ms, or 840 ms with a search. If each search caused the next, none would succeed.
func TestSearchThatFindsTheSameLeaderCausesNoOther(t *testing.T) {
	farNetwork.run(t, func(t *testing.T, g *servedGroup) {
		calls := pacedCalls{count: 6, gap: 2 * time.Second, timeout: 820 * time.Millisecond, cancel: true}
		requireSuccessFrom(t, 2, calls.run(g.command("600ms")))
	})
}

// The error of a dial that times out matches context.DeadlineExceeded, although the caller has time left.
func TestDialThatTimesOutDropsTheCommandAndLeavesTheLeader(t *testing.T) {
	tcpNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.meetLeader()
		follower := g.nodes[g.followers[0]]
		g.Partition([]string{g.leader}, []string{"client"})
		time.Sleep(10 * time.Second)
		patientCall := pacedCalls{count: 1, timeout: time.Minute}
		err := patientCall.run(g.command("never sent"))[0]
		require.ErrorIs(t, err, raft.ErrDropped)
		require.ErrorIs(t, err, transport.ErrUnreachable)
		require.NotErrorIs(t, err, raft.ErrUncertain)

		require.NoError(t, follower.TransferLeadership(context.Background(), g.followers[0]))
		time.Sleep(time.Second)
		requireSuccessFrom(t, 0, hurriedCall.run(g.command("")))
	})
}

// A member learns of the next leader from the group, whatever becomes of its calls.
func TestCancelledCallsOfAFollowerLeaveASilentLeader(t *testing.T) {
	tcpNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.silenceLeader()
		calls := pacedCalls{count: 24, gap: 500 * time.Millisecond, timeout: 300 * time.Millisecond, cancel: true}
		requireSuccessFrom(t, 20, calls.run(withData(g.nodes[g.followers[0]].Propose, "")))
	})
}

func TestErrorOfASearchDoesNotTellOfAnotherCallersContext(t *testing.T) {
	farNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.Partition(abc, []string{"client"})
		first := pacedCalls{count: 1, timeout: 200 * time.Millisecond, cancel: true}.run(g.command(""))
		require.ErrorIs(t, errors.Join(first...), context.Canceled)
		for _, err := range (pacedCalls{count: 10, gap: 10 * time.Millisecond, timeout: 205 * time.Millisecond}).run(g.command("")) {
			require.ErrorIs(t, err, raft.ErrDropped)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			require.ErrorContains(t, err, "[a: no answer yet]")
			require.NotContains(t, err.Error(), "cancel")
		}
	})
}

// One node is silent, so each search lasts until its caller cancels it.
func TestCancelledSearchKeepsWhatTheNodesHaveSaid(t *testing.T) {
	farNetwork.run(t, func(t *testing.T, g *servedGroup) {
		g.Partition([]string{"a"}, []string{"b", "c", "client"})
		calls := pacedCalls{count: 3, gap: time.Second, timeout: 300 * time.Millisecond, cancel: true}
		for _, err := range calls.run(withData(g.client.Group("misspelt").Propose, "")) {
			require.ErrorContains(t, err, "[b: ")
			require.NotContains(t, err.Error(), "[b: no answer yet]")
		}
	})
}
