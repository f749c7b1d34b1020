package quorum_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// This file tests clusters with a W of 1 whose nodes have no Config.W.

func (c *world) putValue(via string, i int) error {
	return c.carts[via].Put(context.Background(), key(i), []byte("v"), nothingSeen)
}

func (c *world) requireValue(via string, i int) {
	c.T().Helper()
	values, _, err := c.carts[via].Get(c.T().Context(), key(i))
	require.NoError(c.T(), err)
	require.Equal(c.T(), "v", text(values), key(i))
}

// writeDuring writes one key after another while f runs. Each write must succeed. It returns their number.
func (c *world) writeDuring(via string, f func()) int {
	store, written := c.carts[via], 0
	ctx, stop := context.WithCancel(context.Background())
	var writer sync.WaitGroup
	defer writer.Wait() // also if f fails the test
	defer stop()
	writer.Go(func() {
		for ; ctx.Err() == nil; written++ {
			assert.NoError(c.T(), store.Put(context.Background(), key(written), []byte("v"), nothingSeen))
			time.Sleep(50 * time.Millisecond)
		}
	})
	f()
	stop()
	writer.Wait()
	return written
}

func TestAPartitionAndALostDiskLoseNoWriteWithoutAW(t *testing.T) {
	simulateFounded(t, 1, abc, func(t *testing.T, c *world) {
		c.restartInTurn(abc...)
		c.isolate("a")
		c.wait(10 * time.Second)
		for i := range 20 {
			require.ErrorIs(t, c.putValue("a", 20+i), quorum.ErrUncertain)
			require.NoError(t, c.putValue("b", i))
		}
		c.requireCart("a", "old")
		c.Heal()
		c.replaceDisks("b")
		c.ready("b")
		for i := range 20 {
			c.requireValue("b", i)
		}
	})
}

func TestWriteQuorumOfSiblings(t *testing.T) {
	for name, test := range map[string]struct {
		members        []string
		founded, later int // Config.W
		want           int
	}{
		"a chosen W of 1":      {abc, 1, 1, 1},
		"no W and two members": {abc[:2], 1, 0, 1},
		"no W":                 {abc, 1, 0, 2},
		"no W in a higher one": {abc, 3, 0, 3},
	} {
		t.Run(name, func(t *testing.T) {
			simulateFounded(t, test.founded, test.members, func(t *testing.T, c *world) {
				c.config.W = test.later
				c.restartInTurn(test.members...)
				c.join("client")
				for _, name := range []string{"a", "client"} {
					status := c.nodes[name].Status()
					require.Equal(t, test.want, status.WriteQuorum, name)
					require.Equal(t, test.founded, status.W, name)
					require.Zero(t, status.Epoch.Number, name)
				}

				for _, name := range test.members[1:] {
					c.stop(name, false)
				}
				var short *quorum.QuorumError
				if err := c.putValue("a", 0); test.want == 1 {
					require.NoError(t, err)
				} else {
					require.ErrorAs(t, err, &short)
					require.Equal(t, test.want, short.Need)
				}
				c.stop("a", false)
				require.ErrorAs(t, c.putValue("client", 1), &short)
				require.Equal(t, test.want, short.Need, "if no owner prepares the write")
			})
		})
	}
}

func TestARollingRestartFailsNoWriteWithoutAW(t *testing.T) {
	for via, pause := range map[string]time.Duration{"a": 0, "client": 2 * time.Second} { // as the comment of Ready asks
		t.Run(fmt.Sprint("through ", via), func(t *testing.T) {
			simulateFounded(t, 1, abc, func(_ *testing.T, c *world) {
				c.restartInTurn(abc...)
				c.join("client")
				c.writeDuring(via, func() {
					for i := range 8 {
						name := abc[1+i%2]
						c.stop(name, false)
						time.Sleep(time.Duration(1+i) * 700 * time.Millisecond)
						c.restart(name)
						c.ready(name)
						time.Sleep(pause)
					}
				})
			})
		})
	}
}

func TestNodesWithoutAWWriteAfterARestartBesideADeadNode(t *testing.T) {
	simulateFounded(t, 1, abc, func(t *testing.T, c *world) {
		c.restartInTurn(abc...)
		c.stop("c", false)
		for i, name := range []string{"b", "a", "b"} {
			c.stop(name, false)
			c.wait(10 * time.Second)
			c.restart(name)
			c.ready(name)
			require.NoError(t, c.putValue("a", i))
			require.NoError(t, c.putValue("b", i))
		}
	})
}

// The runbook removes the dead node before it adds the new one.
func TestTheReplacementOfADeadNodeFailsNoWriteWithoutAW(t *testing.T) {
	simulateFounded(t, 1, abc, func(t *testing.T, c *world) {
		c.restartInTurn(abc...)
		c.stop("c", true)
		c.start(c.Join("d"))
		written := c.writeDuring("a", func() {
			time.Sleep(5 * time.Second)
			require.NoError(t, c.nodes["a"].Reconfigure(c.within(time.Minute), withLost(epoch(1, "a", "b"), "c")))
			require.Equal(t, 1, c.nodes["a"].Status().WriteQuorum)
			c.reconfigure("a", 2, "a", "b", "d")
			require.Equal(t, 2, c.nodes["a"].Status().WriteQuorum)
		})
		require.Positive(t, written)
		for i := range written {
			c.requireValue("d", i)
		}
	})
}
