package pbft

import (
	"fmt"
	"math"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/transport/sim"
)

func TestLogStaysShort(t *testing.T) {
	s := setup{configure: func(_ string, config *Config) { config.CheckpointBytes = 3000 }}
	simulate(t, s, func(c *cluster) {
		c.propose(15, strings.Repeat("x", 1000))
		time.Sleep(time.Second)
		for name, n := range c.nodes {
			state, err := c.disks[name].Load()
			c.NoError(err)
			c.Less(len(state.Entries), 12)
			c.Less(n.Status().LogBytes, int64(10_000))
			c.Empty(n.Status().Problem)
		}
		c.crash(c.names...)
		c.start("a", "b", "c") // they still know that they may vote
		c.Equal("15001", string(c.propose(1, "y").Result))
	})
}

func TestIdleGroupRestoresANode(t *testing.T) {
	simulate(t, setup{checkpoints: 3}, func(c *cluster) {
		c.propose(4, "x")
		time.Sleep(time.Minute)
		c.replaceDisk("d")
		c.ready("d")
		c.NotZero(c.nodes["d"].Stats().Transfers)
		c.crash("c", "d")
		c.start("d")
		c.propose(1, "y") // needs the vote of d
		c.expect("xxxxy")
	})
}

func TestNodeThatCaughtUpKnowsThePrimary(t *testing.T) {
	simulate(t, setup{checkpoints: 1}, func(c *cluster) {
		c.Partition([]string{"a"}, []string{"b", "c", "d", "ann"})
		c.propose(3, "x")
		time.Sleep(time.Second)
		c.Heal()
		c.expect("xxx")
		c.EqualValues(1, c.nodes["a"].Stats().Transfers)
		c.crash("d")
		c.propose(1, "y")
		c.Equal("b", c.nodes["a"].Status().Primary)
		c.Zero(c.nodes["a"].Stats().ViewChanges)
	})
}

func isFetch(service string, request []byte, kind fetchKind) (f fetch, ok bool) {
	ok = service == "pbft-peer/test" && decode(request, f.code) == nil && f.kind == kind
	return f, ok
}

func TestOneBadPieceCostsOnePiece(t *testing.T) {
	for _, liar := range []struct {
		spoil func(piece []byte)
		lost  int32
	}{
		{func(piece []byte) { piece[0]++ }, 1},
		{func([]byte) { time.Sleep(10 * time.Second) }, 1},
		{func([]byte) { time.Sleep(900 * time.Millisecond) }, 0}, // just in time
	} {
		var pieces, spoiled atomic.Int32
		s := setup{checkpoints: 1, taps: map[string]tap{}}
		for _, name := range []string{"a", "b", "c"} {
			s.taps[name] = tap{answer: func(service string, request, response []byte) []byte {
				if _, ok := isFetch(service, request, fetchPiece); ok {
					if pieces.Add(1); name == "a" {
						spoiled.Add(1)
						liar.spoil(response)
					}
				}
				return response
			}}
		}
		simulate(t, s, func(c *cluster) {
			state := strings.Repeat("x", 2*pieceSize)
			c.Partition([]string{"d"}, []string{"a", "b", "c", "ann"})
			c.propose(1, state)
			time.Sleep(time.Second)
			c.Heal()
			c.expect(state)
			c.Equal(3+liar.lost, pieces.Load())
			c.EqualValues(1, spoiled.Load())
		})
	}
}

func TestLiarCannotHoldANodeWithAnOldCheckpoint(t *testing.T) {
	var disk brokenDisk
	var old atomic.Int32
	s := setup{checkpoints: 1, configure: func(name string, config *Config) {
		if name == "a" {
			disk.Storage, config.Storage = config.Storage, &disk
		}
	}}
	s.taps = map[string]tap{"a": {answer: func(service string, request, response []byte) []byte {
		if _, ok := isFetch(service, request, fetchPiece); ok {
			old.Add(1)
			time.Sleep(900 * time.Millisecond)
		}
		return response
	}}}
	simulate(t, s, func(c *cluster) {
		state := strings.Repeat("x", 4*pieceSize)
		c.Partition([]string{"d"}, []string{"a", "b", "c", "ann"})
		c.propose(1, state)
		c.pass(time.Second)
		disk.snapshots.Store(true) // a keeps offering this checkpoint
		c.propose(1, "y")
		c.Heal()
		c.Cut("b", "d")
		c.Cut("c", "d")
		for old.Load() == 0 {
			c.pass(100 * time.Millisecond)
		}
		c.Heal()
		c.expect(state + "y")
		c.Less(old.Load(), int32(5), "d has not waited for all pieces of a")
	})
}

func TestSlowTransferEndsWhileTheGroupWorks(t *testing.T) {
	simulate(t, setup{checkpoints: 4}, func(c *cluster) {
		c.propose(1, strings.Repeat("x", 2*pieceSize))
		c.propose(6, "y")
		for _, name := range c.names[:3] {
			c.Link(name, "d").Set(sim.Faults{Bandwidth: 200_000})
		}
		c.replaceDisk("d")
		for i := 0; !c.nodes["d"].Status().Ready; i++ {
			c.Less(i, 60, "%+v", c.nodes["d"].Status())
			c.propose(1, "y")
			time.Sleep(400 * time.Millisecond)
		}
		c.EqualValues(1, c.nodes["d"].Stats().Transfers)
	})
}

func TestTransferUsesALongLink(t *testing.T) {
	size, crashes := 12<<20, [][]string{nil}
	if os.Getenv("SIM_SEEDS") != "" {
		size, crashes = 64<<20, [][]string{nil, {"c"}}
	}
	for _, down := range crashes {
		s := setup{checkpoints: 1, configure: func(_ string, config *Config) { config.StateMachine = newCounter() }}
		s.network.Faults = sim.Faults{Delay: sim.Constant(40 * time.Millisecond), Bandwidth: 100e6}
		simulate(t, s, func(c *cluster) {
			c.propose(1, "x")
			c.crash("d")
			c.propose(2, "x")
			c.propose(1, fmt.Sprint("pad ", size))
			c.pass(time.Second)
			c.crash(down...)
			c.start("d")
			var took time.Duration
			for c.nodes["d"].Stats().Transfers == 0 {
				if strings.Contains(c.nodes["d"].Status().Problem, "fetching") {
					took += time.Millisecond
				}
				c.pass(time.Millisecond)
			}
			rate := float64(size>>20) / took.Seconds()
			t.Logf("%.1f MiB/s from %d peers", rate, 3-len(down))
			c.Greater(rate, 20.0)
		})
	}
}

// The startup request of d is decided while d fetches a snapshot. The group then writes so much that
// d needs a second snapshot, which contains the request.
func TestReadyWaitsForTheLastTransfer(t *testing.T) {
	s := setup{configure: func(_ string, config *Config) { config.StateMachine, config.CheckpointBytes = newCounter(), 1000 }}
	simulate(t, s, func(c *cluster) {
		c.propose(1, fmt.Sprint("pad ", pieceSize))
		c.propose(3, strings.Repeat("x", 1000))
		for _, name := range c.names[:3] {
			c.Link(name, "d").Set(sim.Faults{Bandwidth: 300_000})
		}
		c.replaceDisk("d")
		for i := 0; c.nodes["d"].Stats().Transfers < 2; i++ {
			c.Less(i, 100, "%+v", c.nodes["d"].Status())
			c.False(c.nodes["d"].Status().Ready, "%+v", c.nodes["d"].Status())
			c.propose(4, strings.Repeat("x", 1000))
			c.pass(430 * time.Millisecond) // an offered checkpoint must last until the node's next tick
		}
		c.False(c.nodes["d"].Status().Ready, "%+v", c.nodes["d"].Status())
		c.ready("d")
	})
}

func TestLiarsCannotHoldANodeAtACheckpoint(t *testing.T) {
	s := setup{configure: func(name string, config *Config) {
		if name == "b" {
			config.CheckpointBatches = 3 // no other member signs these
		}
	}}
	simulate(t, s, func(c *cluster) {
		for number := range uint64(20) {
			c.nodes["a"].archive.beginWriting(number)
		}
		c.crash("d")
		start := time.Now()
		c.propose(9, "x")
		c.Less(time.Since(start), time.Second)
		c.Contains(c.nodes["b"].Status().Problem, "the same CheckpointBatches")
	})
}

func TestSnapshotInMapOrderIsReported(t *testing.T) {
	s := setup{checkpoints: 4, configure: func(name string, config *Config) { config.StateMachine = &text{snapshotSuffix: name} }}
	simulate(t, s, func(c *cluster) {
		c.propose(4, "x")
		time.Sleep(time.Second)
		c.Contains(c.nodes["a"].Status().Problem, "equal states must give equal bytes")
		c.Zero(c.nodes["a"].Status().Checkpoint)
		c.replaceDisk("d")
		c.expect("xxxx")
	})
}

func TestClaimedSnapshotSizeAllocatesNothing(t *testing.T) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for _, size := range []int64{pieceSize * maxPieces, math.MaxInt64, -1} {
		claim := manifest{number: 1, size: size}
		require.Error(t, decode(encode(claim.code), new(manifest).code))
	}
	runtime.ReadMemStats(&after)
	require.Less(t, after.TotalAlloc-before.TotalAlloc, uint64(1<<20))

	// A well-formed claim, with a real decision but only the liar's signature, starts no transfer.
	liar := tap{answer: func(service string, request, response []byte) []byte {
		var h history
		if _, ok := isFetch(service, request, fetchDecisions); !ok || decode(response, h.code) != nil || len(h.decisions) == 0 {
			return response
		}
		claim := manifest{number: h.decisions[0].Number, size: 100 * pieceSize, pieces: make([]core.Digest, 100), decision: h.decisions[0].Certificate}
		vote := core.Vote{From: 0, Signature: signerOf("a").Sign(claim.statement())}
		claim.votes = []core.Vote{vote, vote}
		return encode((&history{checkpoint: claim}).code)
	}}
	simulate(t, setup{taps: map[string]tap{"a": liar}}, func(c *cluster) {
		c.Cut("b", "d")
		c.Cut("c", "d")
		c.propose(1, "x")
		time.Sleep(2 * time.Second)
		c.NotZero(c.nodes["d"].Stats().Rejected)
		c.NotContains(c.nodes["d"].Status().Problem, "checkpoint")
	})
}
