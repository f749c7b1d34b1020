package tcp_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/transport"
)

func TestSignOfLifePassesTheLargeResponsesOfItsService(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		node, client := c.start("node", 0), c.start("client", 100*time.Millisecond)
		node.Serve("page", func(ctx context.Context, from string, request []byte) ([]byte, error) {
			if len(request) > 0 {
				return request, nil
			}
			return c.servePage(ctx, from, request)
		})
		pages := burst(t.Context(), 80, client, "node", "page", nil)
		time.Sleep(10 * time.Millisecond)
		start := time.Now()
		largest := transport.Metadata{"k": strings.Repeat("v", transport.MaxMetadata-5)}
		ctx := transport.WithMetadata(t.Context(), largest)
		_, err := client.Call(service.WithSmallResponse(ctx), "node", "page", []byte("alive"))
		require.NoError(t, err)
		require.Zero(t, time.Since(start))
		require.Empty(t, pages())
	})
}

func TestRequestsWaitAfterAFalseMarkOfASmallResponse(t *testing.T) {
	inBurstCluster(t, func(t *testing.T, c *burstCluster) {
		c.start("node", 0)
		client := c.start("client", stalledRead)
		ctx, cancel := context.WithCancel(service.WithSmallResponse(t.Context()))
		defer cancel()
		for range 2 {
			burst(ctx, 50, client, "node", "page", nil)
			time.Sleep(time.Second)
			require.EqualValues(t, 50, c.handled.Load())
		}
	})
}
