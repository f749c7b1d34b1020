package pbft

import (
	"io"
	"math"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A hookedReadStorage calls a function before each read of a snapshot.
type hookedReadStorage struct {
	raft.Storage
	beforeRead func()
}

func (s hookedReadStorage) OpenSnapshot() (raft.SnapshotReader, error) {
	r, err := s.Storage.OpenSnapshot()
	if err != nil {
		return nil, err
	}
	return hookedReader{r, s.beforeRead}, nil
}

type hookedReader struct {
	raft.SnapshotReader
	beforeRead func()
}

func (r hookedReader) ReadAt(p []byte, at int64) (int, error) {
	r.beforeRead()
	return r.SnapshotReader.ReadAt(p, at)
}

// If the loop of b waits for the read, virtual time stands still, and the simulator panics.
func TestNodeVotesAndPassesCheckpointsWhileItReadsForAPeer(t *testing.T) {
	var stalls, reading atomic.Bool
	var release chan struct{}
	s := setup{checkpoints: 2, configure: func(name string, config *Config) {
		if name != "b" {
			return
		}
		release = make(chan struct{}) // in the simulation, so that time passes while the read waits
		config.Storage = hookedReadStorage{config.Storage, func() {
			if stalls.Load() {
				reading.Store(true)
				<-release
			}
		}}
	}}
	simulate(t, s, func(c *cluster) {
		var fetching sync.WaitGroup
		defer fetching.Wait()
		defer close(release)
		c.propose(2, "x")
		c.pass(time.Second)
		c.crash("c") // so the group needs the votes of b
		b, d := c.nodes["b"], c.nodes["d"]
		first := b.Status().Checkpoint
		stalls.Store(true)
		fetching.Go(func() {
			_, _ = d.call(c.within(time.Minute), d.peerNamed("b"), fetch{fetchPiece, first, 0}, time.Minute)
		})
		c.pass(time.Second)
		c.True(reading.Load())

		c.propose(4, "y")
		c.pass(time.Second)
		c.Equal(first+4, b.Status().Checkpoint)
	})
}

// A delayedText needs time for each call of Apply and Restore.
type delayedText struct {
	text
	applyTime, restoreTime time.Duration
}

func (x *delayedText) Apply(commands []raft.Command) error {
	time.Sleep(x.applyTime)
	return x.text.Apply(commands)
}

func (x *delayedText) Restore(r io.Reader) error {
	time.Sleep(x.restoreTime)
	return x.text.Restore(r)
}

// A member that cannot keep up skips ahead with transfers. Its lag is how long the group stands still
// when it needs the member, so the lag must not grow with the time under load.
func TestSlowMemberStaysWithinAFewPeriods(t *testing.T) {
	if os.Getenv("SIM_SEEDS") == "" {
		t.Skip("takes a few seconds; needs SIM_SEEDS")
	}
	s := setup{checkpoints: 25, network: sim.Config{Seed: 1}, configure: func(name string, config *Config) {
		machine := &delayedText{applyTime: 400 * time.Millisecond}
		if name == "d" {
			machine.applyTime = 600 * time.Millisecond
		}
		config.StateMachine = machine
	}}
	simulate(t, s, func(c *cluster) {
		c.propose(1000, "x")
		c.NotZero(c.nodes["d"].Stats().Transfers)
		c.crash("b")
		c.NoError(c.proposeWithin(100*time.Second, "x"))
	})
}

// The periods of this group end only by the number of batches, so no limit of bytes releases the log.
func TestMemberThatStopsAfterATransferHoldsNoLog(t *testing.T) {
	const period = 3
	s := setup{checkpoints: period, configure: func(_ string, config *Config) {
		config.StateMachine, config.CheckpointBytes = &delayedText{restoreTime: 10 * time.Second}, math.MaxInt
	}}
	simulate(t, s, func(c *cluster) {
		command := strings.Repeat("x", 1000)
		c.crash("d")
		c.propose(3*period, command)
		c.start("d")
		c.pass(5 * time.Second)
		c.Contains(c.nodes["d"].Status().Problem, "StateMachine.Restore")
		c.Crash("d")
		c.pass(servedTimeouts * time.Second)
		c.propose(4*period, command)
		c.pass(time.Second)
		for _, name := range c.names[:3] {
			c.Less(c.nodes[name].Status().LogBytes, int64(2*period*2000), name)
		}
	})
}

// Restore takes longer than the peers keep a snapshot open, but not as long as a period.
func TestLongPeriodSuitsASlowRestore(t *testing.T) {
	const period, timeout = 10, 100 * time.Millisecond
	s := setup{checkpoints: period, configure: func(_ string, config *Config) {
		config.StateMachine, config.Timeout = &delayedText{restoreTime: (servedTimeouts + 20) * timeout}, timeout
	}}
	simulate(t, s, func(c *cluster) {
		c.crash("d")
		for c.nodes["a"].Status().Decided < 2*period+3 { // so a period ends late in Restore
			c.propose(1, "x")
		}
		c.start("d")
		for range period {
			c.pass(10 * timeout)
			c.propose(1, "x")
		}
		c.True(c.nodes["d"].Status().Ready)
		c.Equal(uint64(1), c.nodes["d"].Stats().Transfers)
	})
}
