package tcp_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
	"github.com/parley-go/parley/transport/transporttest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestConformance(t *testing.T) {
	for _, s := range securities {
		t.Run(s.name, func(t *testing.T) {
			transporttest.Run(t, func(t *testing.T) transporttest.Network {
				cluster := newCluster(t, s)
				return transporttest.Network{
					MaxCalls: 4096, // the default of Config.MaxCalls
					Join: func(name string) transport.Transport {
						node := cluster.listen(name, tcp.Config{})
						cluster.setAddress(name, node.Addr().String())
						return node
					},
				}
			})
		})
	}
}
