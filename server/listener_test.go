package server_test

import (
	"context"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/server"
)

func TestNodesFindEachOtherThroughListenerAndDial(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	certs := certificates(t, "a", "b")
	startOnHTTP := func(args ...string) *server.Server {
		web := httptest.NewUnstartedServer(nil)
		t.Cleanup(web.Close)
		nodes := newUpgradeListener(web.Listener.Addr().String())
		web.Config.Handler = nodes
		web.Start()
		config := configure(t, append(args, "-voters", "a", "-certificates", certs)...)
		config.Listener, config.Dial = nodes, dialWithUpgrade
		return start(t, config)
	}
	a := startOnHTTP("-name", "a")
	b := startOnHTTP("-name", "b", "-seeds", a.Transport.Addr().String())
	require.NoError(t, b.Cluster.Ready(ctx))
	require.Equal(t, 2, b.Cluster.Status().Members)
}

func TestAFailedStartClosesTheListener(t *testing.T) {
	for name, spoil := range map[string]func(*server.Config){
		"config":    func(c *server.Config) { c.Cluster = "" },
		"transport": func(c *server.Config) { c.MaxMemory = -1 },
		"group":     func(c *server.Config) { c.Raft.Heartbeat = -1 },
	} {
		config := configure(t, "-name", "a", "-voters", "a", "-plaintext")
		nodes := newUpgradeListener(config.Listen)
		config.Listener = nodes
		spoil(&config)
		_, err := server.Start(config)
		require.Error(t, err, name)
		select {
		case <-nodes.closed:
		default:
			t.Errorf("the listener is open after an error of the %s", name)
		}
	}
}
