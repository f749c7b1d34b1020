package transport_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/internal/service"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/mem"
	"github.com/parley-go/parley/transport/sim"
	"github.com/parley-go/parley/transport/tcp"
)

func TestAServiceIsReservedOnce(t *testing.T) {
	check := func(t *testing.T, node transport.Transport) {
		defer node.Close()
		release, err := service.Reserve(node, "store")
		require.NoError(t, err)
		_, err = service.Reserve(transport.Intercept(node, transport.Interceptors{}), "store")
		require.ErrorContains(t, err, `the service "store" is in use on node "a"`)
		_, err = service.Reserve(node, "other")
		require.NoError(t, err)

		release()
		_, err = service.Reserve(node, "store")
		require.NoError(t, err)
		release()
		_, err = service.Reserve(node, "store")
		require.Error(t, err, "a second release must not end the next reservation")
	}
	inProcess, err := mem.NewNetwork().Join("a")
	require.NoError(t, err)
	check(t, inProcess)
	listening, err := tcp.Listen("a", "127.0.0.1:0", tcp.Config{Plaintext: true})
	require.NoError(t, err)
	check(t, listening)
	sim.Run(t, sim.Config{}, func(w *sim.World) { check(t, w.Join("a")) })
}
