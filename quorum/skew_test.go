package quorum_test

import (
	"bytes"
	"fmt"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
)

// newSkewedCluster starts a cluster. The clock of every node is ahead by its
// offset.
func newSkewedCluster(t *testing.T, config quorum.Config) (c *cluster, offsets map[string]*atomic.Int64) {
	c = newCluster(t, config, abc...)
	offsets = map[string]*atomic.Int64{}
	for _, name := range abc {
		offset := &atomic.Int64{}
		offsets[name] = offset
		c.config.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
		c.start(name)
	}
	return c.startAll(), offsets
}

func (c *cluster) allReady() {
	for _, s := range c.stores {
		require.NoError(c.t, s.Ready(c.t.Context()))
	}
}

func TestReadsSeeTheLastWriteInSpiteOfSkewedClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, offsets := newSkewedCluster(t, quorum.Config{})
		c.allReady()
		offsets["a"].Store(int64(5 * time.Second))
		offsets["b"].Store(-int64(time.Hour))
		for i := range 20 {
			for _, node := range abc {
				value := fmt.Sprint(node, i)
				c.put(node, "k", value)
				for _, reader := range abc {
					require.Equal(t, value, c.get(reader, "k"), "node %s wrote last", node)
				}
			}
		}
	})
}

func TestWritesOfAClockFarAheadAreRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, offsets := newSkewedCluster(t, quorum.Config{})
		c.allReady()
		offsets["a"].Store(int64(time.Hour))
		_, err := c.stores["a"].Put(t.Context(), "k", nil, quorum.Version{})
		var skew *quorum.SkewError
		require.ErrorAs(t, err, &skew)
		require.ErrorIs(t, err, quorum.ErrSkew)
		require.Equal(t, "a", skew.Version.Node)
		require.Equal(t, quorum.DefaultMaxSkew, skew.Bound)
		require.InDelta(t, time.Hour, skew.Ahead, float64(time.Minute))

		v := c.put("b", "other", "x")
		require.Less(t, v.Time, time.Now().Add(time.Minute).UnixNano(), "versions of b must not be ahead")
		offsets["a"].Store(0)
		c.put("a", "k", "after the clock was corrected")
		require.Equal(t, "after the clock was corrected", c.get("b", "k"))
	})
}

// A copy with a version from the future would replace all writes that succeed without its node.
func TestANodeWhoseClockIsAheadKeepsNoRefusedWrite(t *testing.T) {
	for name, prepare := range map[string]func(c *world){
		"after it has compared the clocks": func(c *world) { c.wait(time.Minute) },
		"right after its start":            func(*world) {},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
				c.stop("c", false)
				c.skew = func(string) time.Duration { return 24 * time.Hour }
				c.restart("c")
				prepare(c)
				_, err := c.stores["c"].Put(t.Context(), "k", []byte("refused"), quorum.Version{})
				require.ErrorIs(t, err, quorum.ErrSkew)

				c.Partition([]string{"a", "b"}, []string{"c"})
				c.put("a", "k", "acknowledged")
				c.Heal()
				c.wait(time.Minute)
				require.Equal(t, "acknowledged", c.get("a", "k", quorum.Read{R: 3}))
			})
		})
	}
}

// With W = 1, a node whose clock is ahead stores its write. A later write succeeds only if it has read
// the version of that node.
func TestWithW1AVersionFromTheFutureHidesNoLaterWrite(t *testing.T) {
	simulate(t, quorum.Config{R: 3, W: 1}, func(t *testing.T, c *world) {
		c.stop("c", false)
		c.skew = func(string) time.Duration { return 24 * time.Hour }
		c.restart("c")
		c.wait(time.Minute)
		c.delete("c", "k")
		c.isolate("c")
		_, err := c.stores["a"].Put(t.Context(), "k", []byte("without c"), quorum.Version{})
		require.ErrorIs(t, err, quorum.ErrQuorum)

		c.Heal()
		c.put("a", "k", "later")
		c.wait(time.Minute)
		for _, name := range abc {
			require.Equal(t, "later", c.get(name, "k"))
			keys, err := c.stores[name].Export(t.Context(), io.Discard)
			require.NoError(t, err)
			require.Equal(t, 1, keys)
		}
	})
}

func TestAWriteThatWaitsForTheOtherOwnersDoesNotBlameItsNode(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.stop("c", false)
		c.restart("c") // and has not compared its clock yet
		c.faultsOf("a").writeDelay.Store(int64(3 * time.Second))
		c.faultsOf("b").writeDelay.Store(int64(3 * time.Second))
		_, err := c.stores["c"].Put(c.within(time.Second), "k", nil, quorum.Version{})
		require.ErrorContains(t, err, "a: no answer in time; b: no answer in time")
		require.NotContains(t, err.Error(), "c: ")
	})
}

func TestAnArgumentFarInTheFutureIsRejected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{}, abc...).startAll(abc...)
		future := quorum.Version{Time: time.Now().Add(time.Hour).UnixNano(), Node: "x"}
		_, err := c.stores["a"].Put(t.Context(), "k", nil, future)
		require.ErrorIs(t, err, quorum.ErrSkew)
		require.NotErrorIs(t, err, quorum.ErrQuorum)
		require.ErrorContains(t, err, future.String())
		require.Equal(t, "(none)", c.get("b", "k"))
	})
}

func TestAWriteIsNewerThanItsVersionArgument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{}, abc...).startAll(abc...)
		read := quorum.Version{Time: time.Now().Add(5 * time.Second).UnixNano(), Node: "elsewhere"}
		v, err := c.stores["a"].Put(t.Context(), "k", []byte("x"), read)
		require.NoError(t, err)
		require.Positive(t, v.Compare(read))
	})
}

func TestWritesContinueAfterClocksAreSetBack(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, offsets := newSkewedCluster(t, quorum.Config{})
		for _, name := range abc {
			offsets[name].Store(int64(24 * time.Hour))
		}
		c.allReady()
		before := c.put("a", "k", "tomorrow")
		for _, name := range abc {
			offsets[name].Store(0)
		}
		require.Positive(t, c.put("a", "k", "today").Compare(before))
		require.Equal(t, "today", c.get("b", "k"))
		require.Less(t, c.put("a", "other", "x").Time, before.Time, "versions of other keys must not be ahead")
	})
}

func TestAWrongClockIsReportedUntilItIsCorrected(t *testing.T) {
	for offset, want := range map[time.Duration]string{-30 * time.Second: "c is 30s behind a", time.Hour: "c is 1h0m0s ahead of a"} {
		synctest.Test(t, func(t *testing.T) {
			c, offsets := newSkewedCluster(t, quorum.Config{RepairInterval: time.Second})
			c.allReady()
			offsets["c"].Store(int64(offset))
			time.Sleep(10 * time.Second)
			require.ErrorIs(t, c.stores["c"].Status().Err, quorum.ErrClock)
			status := c.stores["a"].Status()
			require.NoError(t, status.Err, "a agrees with the majority")
			require.Empty(t, status.Peers[0].Failure)
			require.Contains(t, status.Peers[1].Failure, want)
			require.True(t, status.Peers[1].ClockKnown)
			require.Equal(t, offset, status.Peers[1].ClockOffset)

			offsets["c"].Store(int64(quorum.DefaultMaxSkew))
			require.NoError(t, c.stores["c"].Status().Err)
			c.stop("b")
			time.Sleep(10 * time.Second)
			status = c.stores["a"].Status()
			require.False(t, status.Peers[0].ClockKnown)
			require.Empty(t, status.Peers[1].Failure)
		})
	}
}

func TestExportOmitsNoKeyBecauseOfAClockThatIsAhead(t *testing.T) {
	for wait, want := range map[time.Duration]int{0: 2, time.Minute: 1} { // at first, the node knows no other clock
		synctest.Test(t, func(t *testing.T) {
			c, offsets := newSkewedCluster(t, quorum.Config{RepairInterval: time.Second})
			c.allReady()
			for key, lifetime := range map[string]time.Duration{"live": time.Hour, "expired": -time.Second} {
				_, err := c.stores["b"].PutUntil(t.Context(), key, []byte("v"), time.Now().Add(lifetime), quorum.Version{})
				require.NoError(t, err)
			}
			c.stop("a")
			c.config.Now = func() time.Time { return time.Now().Add(time.Duration(offsets["a"].Load())) }
			offsets["a"].Store(int64(24 * time.Hour))
			c.start("a")
			time.Sleep(wait)
			var export bytes.Buffer
			n, err := c.stores["a"].Export(t.Context(), &export)
			require.NoError(t, err)
			require.Equal(t, want, n)

			to := startSingleNode(t)
			_, err = to.stores["x"].Import(t.Context(), &export)
			require.NoError(t, err)
			require.Equal(t, "v", to.get("x", "live"))
			require.Equal(t, "(none)", to.get("x", "expired"))
		})
	}
}

func TestStatusHasTheReleaseAndTheLastContactOfEachPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, quorum.Config{RepairInterval: time.Second}, abc...).startAll(abc...)
		c.stop("c")
		time.Sleep(time.Minute)
		peers := c.stores["a"].Status().Peers
		require.Equal(t, []string{"devel", ""}, []string{peers[0].Release, peers[1].Release})
		require.LessOrEqual(t, peers[0].LastContact, time.Second)
		require.InDelta(t, 60.5, peers[1].LastContact.Seconds(), 0.5)
	})
}

func TestAWriteThatIsRefusedForItsClockReportsTheWholeQuorum(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.stop("c", false)
		c.skew = func(string) time.Duration { return time.Hour }
		c.restart("c")
		_, err := c.stores["c"].Put(t.Context(), "k", nil, quorum.Version{})
		var short *quorum.QuorumError
		require.ErrorAs(t, err, &short)
		require.Equal(t, 2, short.Need)
		require.Equal(t, 3, short.Nodes)
	})
}
