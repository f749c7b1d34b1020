package quorum_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/quorum"
	"github.com/parley-go/parley/transport/mem"
)

func TestStatusShowsItsErrorsInJSON(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.failing.Store("a", "Put")
		c.put("a", "k", "v")
		c.stop("b", false)
		c.wait(5 * time.Second)
		status := c.nodes["a"].Status()
		require.Equal(t, status.Err.Error(), c.nodes["c"].Status().Peers[0].Failure)
		require.ErrorIs(t, status.Err, errDiskFull)
		text, err := json.Marshal(status)
		require.NoError(t, err)
		var shown struct {
			Err     string
			N, R, W int
			Peers   []struct{ Err *string }
		}
		require.NoError(t, json.Unmarshal(text, &shown))
		require.Equal(t, status.Err.Error(), shown.Err)
		require.Equal(t, status.Peers[0].Err.Error(), *shown.Peers[0].Err)
		require.Equal(t, []int{3, 2, 2}, []int{shown.N, shown.R, shown.W})
	})
}

func TestReadyNamesWhatTheNodeWaitsFor(t *testing.T) {
	simulate(t, quorum.Config{}, func(t *testing.T, c *world) {
		c.putKeys("a", "v")
		c.stop("c", true)
		c.faultsOf("a").readDelay.Store(int64(time.Second))
		c.faultsOf("b").readDelay.Store(int64(time.Second))
		c.restart("c")
		err := c.nodes["c"].Ready(c.within(500 * time.Millisecond))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.EqualError(t, err, "quorum: not ready: waiting for a, b: context deadline exceeded")
		c.faultsOf("a").readDelay.Store(0)
		c.faultsOf("b").readDelay.Store(0)
		c.ready("c")
	})
}

func TestAServiceNameHasOneStore(t *testing.T) {
	tr, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	defer tr.Close()
	config := quorum.Config{Transport: tr, Ring: newRing(t, "a"), Storage: quorum.NewMemory(), N: 1}
	require.NoError(t, config.Storage.SaveState([]byte{3}))
	_, err = quorum.Start(config)
	require.ErrorIs(t, err, quorum.ErrCorrupt)

	config.Storage = quorum.NewMemory()
	first, err := quorum.Start(config)
	require.NoError(t, err, "a failed start releases the name")
	config.Storage = quorum.NewMemory()
	_, err = quorum.Start(config)
	require.ErrorIs(t, err, quorum.ErrInvalid)
	require.ErrorContains(t, err, "Config.Service")
	state, _ := config.Storage.LoadState()
	require.Empty(t, state)

	require.NoError(t, first.Close())
	second, err := quorum.Start(config)
	require.NoError(t, err)
	require.NoError(t, second.Close())
}
