package raft_test

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/internal/peer"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
)

// A comparedNode is a node with its state machine, which counts the commands.
type comparedNode struct {
	*raft.Node
	t       *testing.T
	config  raft.Config
	count   atomic.Int64
	opened  atomic.Int64            // calls of Snapshot
	isOpen  atomic.Bool             // a snapshot is open
	write   func(w io.Writer) error // runs before a snapshot writes the count
	blocked chan struct{}           // if not nil, Apply waits until it is closed
}

func (n *comparedNode) Apply(commands []raft.Command) error {
	if n.blocked != nil {
		<-n.blocked
	}
	n.count.Add(int64(len(commands)))
	return nil
}

func (n *comparedNode) Snapshot() (func(io.Writer) error, error) {
	if n.isOpen.Swap(true) {
		n.t.Error("two snapshots are open")
	}
	n.opened.Add(1)
	count := n.count.Load()
	return func(w io.Writer) error {
		defer n.isOpen.Store(false)
		if err := n.write(w); err != nil {
			return err
		}
		_, err := fmt.Fprintln(w, count)
		return err
	}, nil
}

func (n *comparedNode) Restore(r io.Reader) error {
	var count int64
	_, err := fmt.Fscanln(r, &count)
	n.count.Store(count)
	return err
}

type comparedGroup map[string]*comparedNode

// runCompared runs a test with the voters a, b and c, which have applied one command. a leads.
func runCompared(t *testing.T, configure func(name string, n *comparedNode), f func(t *testing.T, g comparedGroup)) {
	synctest.Test(t, func(t *testing.T) {
		network, g := mem.NewNetwork(), comparedGroup{}
		for _, name := range abc {
			link := must(network.Join(name))
			n := &comparedNode{t: t, write: func(io.Writer) error { return nil }}
			n.config = raft.Config{Transport: link, Storage: raft.NewMemoryStorage(), StateMachine: n, Voters: abc}
			if configure != nil {
				configure(name, n)
			}
			n.Node, g[name] = must(raft.Start(n.config)), n
			t.Cleanup(func() { require.NoError(t, errors.Join(n.Close(), link.Close())) })
		}
		for _, n := range g {
			require.NoError(t, n.Ready(t.Context()))
		}
		require.NoError(t, g["a"].TransferLeadership(t.Context(), "a"))
		must(g["a"].Propose(t.Context(), nil))
		f(t, g)
	})
}

// load proposes a command every few milliseconds until the test ends. No command may wait.
func (g comparedGroup) load(t *testing.T) {
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for ; t.Context().Err() == nil; time.Sleep(47 * time.Millisecond) {
			began := time.Now()
			if _, err := g["a"].Propose(t.Context(), nil); t.Context().Err() == nil && (err != nil || time.Since(began) > 0) {
				t.Errorf("a command has taken %v, with the error %v", time.Since(began), err)
			}
		}
	})
}

func hashOfCount(count int64) string {
	return fmt.Sprintf("%x", sha256.Sum256(fmt.Appendln(nil, count)))
}

func writeSlowly(d time.Duration) func(io.Writer) error {
	return func(io.Writer) error { time.Sleep(d); return nil }
}

// writeForever writes until the writer fails.
func writeForever(w io.Writer) error {
	for data := make([]byte, 65<<10); ; time.Sleep(time.Second) {
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
}

func TestCompareOfAnIdleGroupChangesNothing(t *testing.T) {
	runCompared(t, nil, func(t *testing.T, g comparedGroup) {
		last := g["a"].Status().Last
		want := raft.Comparison{Index: last, Agree: true}
		for _, name := range abc {
			want.Members = append(want.Members, raft.MemberHash{Node: name, Hash: hashOfCount(1), Size: 2})
		}
		for _, name := range abc {
			require.Equal(t, want, must(g[name].Compare(t.Context())))
		}
		time.Sleep(time.Minute)
		for _, n := range g {
			require.EqualValues(t, 3, n.opened.Load())
			require.Equal(t, last, n.Status().Last)
			_, err := n.config.Storage.OpenSnapshot()
			require.ErrorIs(t, err, raft.ErrNoSnapshot)
		}
	})
}

func TestCompareFindsADifferenceOnlyWithinAVersion(t *testing.T) {
	for name, test := range map[string]struct {
		versions      map[string]uint64
		extra         int64 // in the state of c
		agree, differ bool
	}{
		"other state":                  {nil, 1, false, true},
		"other version":                {map[string]uint64{"c": 2}, 0, true, false},
		"other state and version":      {map[string]uint64{"c": 2}, 1, false, false},
		"other state within a version": {map[string]uint64{"b": 2, "c": 2}, 1, false, true},
	} {
		t.Run(name, func(t *testing.T) {
			runCompared(t, func(name string, n *comparedNode) { n.config.Version = test.versions[name] }, func(t *testing.T, g comparedGroup) {
				g["c"].count.Add(test.extra)
				c := must(g["b"].Compare(t.Context()))
				require.Equal(t, []bool{test.agree, test.differ}, []bool{c.Agree, c.Differ})
				require.Equal(t, raft.MemberHash{Node: "c", Hash: hashOfCount(1 + test.extra), Size: 2, Version: test.versions["c"]}, c.Members[2])
			})
		})
	}
}

// A withoutData has a Snapshot that writes nothing.
type withoutData struct{ raft.StateMachine }

func (withoutData) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func TestSnapshotsWithoutDataDoNotAgree(t *testing.T) {
	runCompared(t, func(_ string, n *comparedNode) { n.config.StateMachine = withoutData{n} }, func(t *testing.T, g comparedGroup) {
		g["c"].count.Add(1)
		c := must(g["a"].Compare(t.Context()))
		require.False(t, c.Agree || c.Differ)
		require.Contains(t, c.Members[2].Problem, "written nothing")
	})
}

// A hashFilter calls filter before its node handles a request for a hash.
type hashFilter struct {
	transport.Transport
	filter func(q *peer.Request)
}

func (f hashFilter) Serve(service string, h func(context.Context, string, []byte) ([]byte, error)) func() {
	return f.Transport.Serve(service, func(ctx context.Context, from string, body []byte) ([]byte, error) {
		var q peer.Request
		if q.Decode(body) == nil && q.Op == peer.OpHash {
			f.filter(&q)
			body = q.Append(nil)
		}
		return h(ctx, from, body)
	})
}

func TestCompareSaysWhyAMemberIsNotCompared(t *testing.T) {
	filter := func(f func(q *peer.Request)) func(*comparedNode) {
		return func(n *comparedNode) { n.config.Transport = hashFilter{n.config.Transport, f} }
	}
	write := func(f func(io.Writer) error) func(*comparedNode) {
		return func(n *comparedNode) { n.write = f }
	}
	for problem, configure := range map[string]func(*comparedNode){
		"DisableSnapshots":           func(n *comparedNode) { n.config.DisableSnapshots = true },
		"upgrade the nodes":          filter(func(q *peer.Request) { q.Op = 100 }), // which the node does not know
		"another group":              filter(func(q *peer.Request) { q.Data[0]++ }),
		"an error: no node of group": filter(func(q *peer.Request) { q.Group = []byte("unknown") }),
		"does not answer":            filter(func(*peer.Request) { time.Sleep(3 * time.Second) }),
		"failed: no state":           write(func(io.Writer) error { return errors.New("no state") }),
		"failed: panic: stub":        write(func(io.Writer) error { panic("stub") }),
		"ended the goroutine":        write(func(io.Writer) error { runtime.Goexit(); return nil }),
		"made no progress":           write(writeSlowly(70 * time.Second)),
		"behind: it has applied entry .* state machine": func(n *comparedNode) {
			n.blocked = make(chan struct{})
			context.AfterFunc(n.t.Context(), func() { close(n.blocked) })
		},
	} {
		t.Run(problem, func(t *testing.T) {
			onlyC := func(name string, n *comparedNode) {
				if name == "c" {
					configure(n)
				}
			}
			runCompared(t, onlyC, func(t *testing.T, g comparedGroup) {
				c := must(g["a"].Compare(t.Context()))
				require.False(t, c.Agree || c.Differ)
				require.Equal(t, []string{hashOfCount(1), hashOfCount(1), ""}, []string{c.Members[0].Hash, c.Members[1].Hash, c.Members[2].Hash})
				require.Regexp(t, problem, c.Members[2].Problem)
				require.NoError(t, g["c"].Status().Failure)

				g["b"].count.Add(1)
				require.True(t, must(g["a"].Compare(t.Context())).Differ, "the other members are still compared")
			})
		})
	}
}

// Each node begins the next snapshot as soon as it has written one.
func TestComparisonsTakeTurnsWithSnapshotsAndHoldUpNoCommand(t *testing.T) {
	configure := func(_ string, n *comparedNode) { n.config.SnapshotEntries, n.write = 5, writeSlowly(time.Second) }
	runCompared(t, configure, func(t *testing.T, g comparedGroup) {
		g.load(t)
		time.Sleep(time.Second)
		var callers sync.WaitGroup
		for _, n := range g {
			callers.Go(func() {
				c, err := n.Compare(t.Context())
				if !c.Agree {
					t.Errorf("%+v, %v", c, err)
				}
			})
		}
		time.Sleep(time.Second)
		require.NoError(t, g["b"].Backup(t.Context(), io.Discard))
		callers.Wait()
		before := g["c"].Stats().Snapshots
		time.Sleep(3 * time.Second)
		require.Greater(t, g["c"].Stats().Snapshots, before)
	})
}

func TestCompareAsksForAPauseIfItFindsNoIndex(t *testing.T) {
	var leader *comparedNode
	var burst atomic.Int64
	configure := func(name string, n *comparedNode) {
		if name == "a" {
			leader = n
			return
		}
		// Commands arrive only while a request with an index is on its way to c.
		n.config.Transport = hashFilter{n.config.Transport, func(q *peer.Request) {
			if index := q.Data[17]; name == "c" && index > 0 {
				burst.Add(1)
				must(leader.Propose(n.t.Context(), nil))
				check(n.Barrier(n.t.Context()))
			}
		}}
	}
	runCompared(t, configure, func(t *testing.T, g comparedGroup) {
		c := must(g["a"].Compare(t.Context()))
		require.False(t, c.Agree || c.Differ)
		require.Contains(t, c.Members[2].Problem, "pause the writes")
		require.EqualValues(t, 8, burst.Load())
	})
}

func TestMembersStopHashingWhenCompareEnds(t *testing.T) {
	for name, test := range map[string]struct {
		end   func(cancel func(), n *comparedNode)
		want  error
		delay time.Duration
	}{
		"cancelled": {func(cancel func(), _ *comparedNode) { cancel() }, context.Canceled, 1500 * time.Millisecond}, // after the next write
		"closed":    {func(_ func(), n *comparedNode) { check(n.Close()) }, raft.ErrClosed, 13 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runCompared(t, func(_ string, n *comparedNode) { n.write = writeForever }, func(t *testing.T, g comparedGroup) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				time.AfterFunc(15*time.Second, func() { test.end(cancel, g["c"]) })
				_, err := g["c"].Compare(ctx)
				require.ErrorIs(t, err, test.want)
				time.Sleep(test.delay)
				for _, n := range g {
					require.EqualValues(t, 1, n.opened.Load())
					require.False(t, n.isOpen.Load())
				}
				g["b"].write = writeSlowly(0)
				require.NoError(t, g["b"].Node.Snapshot(t.Context()))
			})
		})
	}
}
