//go:build !race

// Only time orders a handler's next use of its buffer after the copy, which the race detector reports.

package tcp_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// reuseBuffer makes n calls, 0.1 ms apart, to a handler that takes some time and then responds
// from the same buffer as before. It counts the calls that fail, and those with a wrong response.
func reuseBuffer(t *testing.T, n int, handlerTime time.Duration) (failed, wrong int64) {
	c := &burstCluster{cluster: newCluster(t, plain)}
	node, client := c.start("node", 0), c.start("client", 10*time.Millisecond)
	buffer := make([]byte, len(page))
	node.Serve("page", func(_ context.Context, _ string, request []byte) ([]byte, error) {
		time.Sleep(handlerTime)
		copy(buffer, request)
		return buffer, nil
	})
	var failures, mistakes atomic.Int64
	var callers sync.WaitGroup
	for i := range n {
		callers.Go(func() {
			response, err := client.Call(t.Context(), "node", "page", []byte{byte(i)})
			if err != nil {
				failures.Add(1)
			} else if response[0] != byte(i) {
				mistakes.Add(1)
			}
		})
		time.Sleep(100 * time.Microsecond)
	}
	callers.Wait()
	return failures.Load(), mistakes.Load()
}

func TestHandlerMayReuseTheBufferOfAResponseThatWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failed, wrong := reuseBuffer(t, 14, 0)
		require.Zero(t, wrong)
		require.Zero(t, failed)
	})
}

func TestReusedBufferGivesNoWrongResponseInALargeBurst(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, wrong := reuseBuffer(t, 100, time.Second)
		require.Zero(t, wrong)
	})
}
