package raft

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft/core"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

func TestFieldsOfRelease3AreFrozen(t *testing.T) {
	var got strings.Builder
	fmt.Fprintf(&got, "request for a report: %x\n", (&request{op: opReport, group: []byte("g")}).append(nil))
	fmt.Fprintf(&got, "report: %x\n", nodeReport{level: 1, version: 4, applied: 5, flags: 3, reason: "why", group: 6, saved: 7, silence: 8, saveAge: 9, applyAge: 10, unheard: []string{"c"}}.append(nil))
	fmt.Fprintf(&got, "flags: stalled %d, stopping %d, no leader %d, new disk %d\n", reportStalled, reportStopping, reportNoLeader, reportNewDisk)
	fmt.Fprintf(&got, "refusal: %x\n", appendResponse(nil, nil, &remoteError{wrapped: []error{ErrRefused}}))
	requireGolden(t, "testdata/release3/fields.txt", got.String())
}

// A group that continues a log without a registry marks its pre-votes and its id.
func TestMarkOfAnAdoptedLogIsFrozen(t *testing.T) {
	config := core.Config{ID: "a", Disk: 1, Voters: []string{"a", "b"}, Heartbeat: 1, Election: 10}
	c, err := core.New(config, State{Hard: HardState{Term: 1}, Entries: []Entry{{Index: 1, Term: 1}}}, 0)
	require.NoError(t, err)
	c.Tick(c.NextTick())
	preVote := appendMessage(nil, "", &c.Messages[0])
	for _, kind := range []core.MessageKind{core.MsgPreVoteReply, core.MsgVoteReply} {
		c.Step(0, &core.Message{Kind: kind, From: "b", Disk: 2, Term: 2})
		c.NextBatch()
		c.Saved(0)
	}
	requireGolden(t, "testdata/release3/adopted.txt", fmt.Sprintf("pre-vote: %x\nregistry: %x\n", preVote, c.Entries(2, 2, 0)[0].Data))
}

func FuzzReport(f *testing.F) {
	f.Add(nodeReport{1, 2, 3, 4, "why", 5, 6, 7, 8, 9, []string{"c"}}.append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		if report, err := decodeReport(data); err == nil {
			again, err := decodeReport(append(report.append(nil), "a later field"...))
			require.NoError(t, err)
			require.Equal(t, report, again)
		}
	})
}

func TestUnknownCommittedEntryStopsTheNode(t *testing.T) {
	for _, e := range []Entry{{Kind: 6}, {Kind: 7}, {Kind: EntrySession, Data: []byte{3}}, {Kind: EntrySession, Data: []byte{1, 1}}} {
		synctest.Test(t, func(t *testing.T) {
			storage := storageOfGroup(t, "a")
			e.Index, e.Term = 2, 1
			require.NoError(t, storage.Save(Batch{Hard: HardState{Term: 1, Commit: 2}, Entries: []Entry{e}}))
			n := startAlone(t, Config{Storage: storage})
			require.ErrorIs(t, n.Barrier(t.Context()), ErrFailed)
			require.ErrorIs(t, n.Status().Failure, ErrVersion)
			require.Less(t, n.Status().Applied, e.Index)
		})
	}
}

func TestNewerClientGetsAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		n := startAlone(t, Config{CheckCommand: func(command []byte) error {
			if string(command) != "old" {
				return errors.New("unknown command")
			}
			return nil
		}}, "a")
		client, err := Connect(n.config.Transport, "a")
		require.NoError(t, err)
		session, err := client.NewSession(ctx)
		require.NoError(t, err)
		last := n.Status().Last
		requireRefused := func(_ []byte, err error) {
			t.Helper()
			require.ErrorIs(t, err, ErrRefused)
			require.ErrorIs(t, err, ErrDropped)
			require.NotErrorIs(t, err, ErrTooLarge)
			require.ErrorContains(t, err, "unknown")
		}
		requireRefused(n.Propose(ctx, []byte("new")))
		requireRefused(client.Propose(ctx, []byte("new")))
		requireRefused(session.Propose(ctx, []byte("new")))
		requireRefused(proposeUntilKnown(ctx, client, []byte{3}))
		requireRefused(n.requests.call(ctx, n.target("a"), &request{op: opPropose, kind: 6}))
		requireRefused(n.requests.call(ctx, n.target("a"), &request{op: 99}))
		response, err := n.host.handleRequest(ctx, "b", []byte{wireVersion + 1})
		require.NoError(t, err)
		requireRefused(readResponse("a", response))
		require.Equal(t, last, n.Status().Last)
		_, err = session.Propose(ctx, []byte("old"))
		require.NoError(t, err)
	})
}

// A hookedTransport cannot be compared with ==.
type hookedTransport struct {
	transport.Transport
	_ func()
}

func TestGroupVersionIsTheLowest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := mem.NewNetwork()
		start := func(name string, version uint64) *Node {
			joined, err := network.Join(name)
			require.NoError(t, err)
			n, err := Start(Config{
				Transport: hookedTransport{Transport: joined}, Storage: NewMemoryStorage(), StateMachine: &readAllMachine{},
				Voters: []string{"a"}, Learners: []string{"b"}, Version: version,
			})
			require.NoError(t, err)
			t.Cleanup(func() { require.NoError(t, errors.Join(n.Close(), joined.Close())) })
			return n
		}
		a := start("a", 3)
		_, err := a.GroupVersion(t.Context())
		require.ErrorContains(t, err, `the version of "b" is unknown`)
		b := start("b", 2)
		version, err := a.GroupVersion(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 2, version)

		require.NoError(t, b.Close())
		b.config.Transport.Serve(defaultService, func(context.Context, string, []byte) ([]byte, error) {
			return nil, errMalformed // like a node of level 0
		})
		version, err = a.GroupVersion(t.Context())
		require.NoError(t, err)
		require.Zero(t, version)
	})
}
