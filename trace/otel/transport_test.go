package tracing_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	tracing "github.com/parley-go/parley/trace/otel"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/transporttest"
)

func TestTransportPassesTheSuite(t *testing.T) {
	for _, c := range transporttest.Cases() {
		t.Run(c.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := mem.NewNetwork()
				join := func(name string) transport.Transport {
					node, err := network.Join(name)
					require.NoError(t, err)
					t.Cleanup(func() { _ = node.Close() })
					return tracing.Transport(node)
				}
				c.Run(t, transporttest.Network{MaxCalls: 4096, Join: join})
			})
		})
	}
}
