package replicate_test

import (
	"context"
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/parley-go/parley/crdt/replicate"
	"github.com/parley-go/parley/raft"
)

// A countingContext counts how often calls begin to wait for it.
type countingContext struct {
	context.Context
	waits *atomic.Int64
}

func (c countingContext) Done() <-chan struct{} {
	c.waits.Add(1)
	return c.Context.Done()
}

func TestPushesDoNotWakeUpdatesThatWaitForTheDisk(t *testing.T) {
	const updates = 20
	runSets(t, func(c sets) {
		disk := &slowDisk{MemoryStorage: raft.NewMemoryStorage()}
		c.disks["a"] = disk
		c.start("a", "b", "c")
		c.sleep(time.Second)
		disk.delay = time.Second
		ctx := countingContext{c.ctx, new(atomic.Int64)}
		var calls sync.WaitGroup
		for i := range updates {
			calls.Go(func() { assert.NoError(c.T(), c.nodes["a"].Update(ctx, strconv.Itoa(i), adding("x"))) })
		}
		for i := range 100 {
			c.add("b", "set", strconv.Itoa(i))
			c.sleep(time.Millisecond)
		}
		calls.Wait()
		c.LessOrEqual(ctx.waits.Load()/updates, int64(10), "waits of each update")
	})
}

// 20 MiB are more than the outbox takes, so some calls wait for room, and the others for their save.
func TestCallsBehindAFullOutboxEnd(t *testing.T) {
	errFull := errors.New("no space")
	tests := map[string]struct {
		saveErr, want error
		closes        bool
	}{
		"the disk works": {},
		"the disk fails": {saveErr: errFull, want: errFull},
		"Close":          {closes: true, want: replicate.ErrClosed},
	}
	element := strings.Repeat("x", 1<<20)
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			runSets(t, func(c sets) {
				disk := &slowDisk{MemoryStorage: raft.NewMemoryStorage()}
				c.disks["a"], c.config.Peers = disk, []string{"a"}
				c.start("a")
				disk.delay, disk.saveErr = time.Second, test.saveErr
				node, ctx := c.nodes["a"], c.within(time.Minute)
				var calls sync.WaitGroup
				begin := func(call func() error) {
					calls.Go(func() { assert.ErrorIs(c.T(), call(), test.want) })
					c.Wait()
				}
				for i := range 20 {
					begin(func() error { return node.Update(ctx, strconv.Itoa(i), adding(element)) })
				}
				begin(func() error { return node.Delete(ctx, "old") })
				begin(func() error { return node.Wait(ctx, 0) })
				if test.closes {
					c.NoError(node.Close())
				}
				calls.Wait()
				c.NoError(ctx.Err())
			})
		})
	}
}
