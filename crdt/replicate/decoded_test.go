package replicate_test

import (
	"context"
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A slowElement stands for 400 strings, which take about 1 ms to decode. So a set of 1,000 takes as long as
// a real one at the default MaxValueBytes, also in virtual time.
type slowElement struct{ id uint32 }

var decodingTakesTime atomic.Bool

func (e slowElement) MarshalBinary() ([]byte, error) {
	return binary.BigEndian.AppendUint32(nil, e.id), nil
}

func (e *slowElement) UnmarshalBinary(data []byte) error {
	if decodingTakesTime.Load() {
		time.Sleep(time.Millisecond)
	}
	e.id = binary.BigEndian.Uint32(data)
	return nil
}

type slowSet = *crdt.ORSet[slowElement]

// slowSets is a cluster with the single node a, and the value "set".
type slowSets struct {
	*cluster[slowSet]
	lastID atomic.Uint32
}

func runSlowSets(t *testing.T, maxValueBytes int, test func(c *slowSets)) {
	runCluster(t, sim.Config{}, crdt.NewORSet[slowElement], func(c *cluster[slowSet]) {
		defer decodingTakesTime.Store(false)
		c.config.Peers, c.config.MaxValueBytes = []string{"a"}, maxValueBytes
		c.disks["a"] = raft.NewMemoryStorage()
		c.start("a")
		test(&slowSets{cluster: c})
	})
}

func (c *slowSets) addNew(ctx context.Context) error {
	return c.nodes["a"].Update(ctx, "set", func(s slowSet) { s.Add(slowElement{c.lastID.Add(1)}) })
}

// requireRecovery starts five updates a second for 30 s, and requires that those of the last second succeed.
func (c *slowSets) requireRecovery(timeout time.Duration) {
	const rate, updates = 5, 150
	c.Wait()
	decodingTakesTime.Store(true)
	var calls sync.WaitGroup
	for i := range updates {
		calls.Go(func() {
			if err := c.addNew(c.within(timeout)); i >= updates-rate {
				assert.NoError(c.T(), err)
			}
		})
		time.Sleep(time.Second / rate)
	}
	calls.Wait()
}

// If an update whose time ends while it decodes the value dropped the result, so would each later one.
func TestLargeValueCanBeUpdatedAfterARestart(t *testing.T) {
	runSlowSets(t, 0, func(c *slowSets) {
		for range 750 {
			c.NoError(c.addNew(c.ctx))
		}
		c.crash("a")
		c.start("a")
		c.requireRecovery(500 * time.Millisecond)
	})
}

// The refused updates queue, so each has too little time left to decode the value, also once it has room.
func TestFullValueRecoversOnceItHasRoom(t *testing.T) {
	tests := map[string]func(c *slowSets) error{
		"Delete": func(c *slowSets) error { return c.nodes["a"].Delete(c.ctx, "set") },
		"a removal without a deadline": func(c *slowSets) error {
			last := c.lastID.Load()
			return c.nodes["a"].Update(c.ctx, "set", func(s slowSet) {
				for id := range last / 2 {
					s.Remove(slowElement{id})
				}
			})
		},
	}
	for name, makeRoom := range tests {
		t.Run(name, func(t *testing.T) {
			runSlowSets(t, 9000, func(c *slowSets) {
				var err error
				for err == nil {
					err = c.addNew(c.ctx)
				}
				c.ErrorIs(err, replicate.ErrTooLarge)
				time.AfterFunc(10*time.Second, func() { assert.NoError(c.T(), makeRoom(c)) })
				c.requireRecovery(2 * time.Second)
			})
		})
	}
}
