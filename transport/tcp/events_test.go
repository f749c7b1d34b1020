package tcp_test

import (
	"bytes"
	"context"
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/tcp"
)

func TestEventsReportConnectedAndDisconnectedPeers(t *testing.T) {
	c := newCluster(t, plain)
	a, b := c.join("a", tcp.Config{}), c.join("b", tcp.Config{})
	require.NoError(t, call(t, a, "b"))
	var events []tcp.Event
	for e := range a.Events(t.Context()) {
		events = append(events, e)
		if len(events) == 2 {
			break
		}
		// A reader may use the transport, and close nodes.
		require.NoError(t, call(t, a, "b"))
		require.NoError(t, b.Close())
	}
	require.Equal(t, "b", events[0].Peer)
	require.True(t, events[0].Up)
	require.Equal(t, "b", events[1].Peer)
	require.False(t, events[1].Up)
	require.ErrorContains(t, events[1].Cause, "closed by the peer")
	require.False(t, events[1].Time.Before(events[0].Time))
}

func TestSlowEventReaderGetsTheLatest(t *testing.T) {
	c := newCluster(t, plain)
	a, b := c.join("a", tcp.Config{MinBackoff: 1e6, MaxBackoff: 1e6}), c.join("b", tcp.Config{})
	p := newProxy(t, b.Addr().String())
	c.setAddress("b", p.addr())
	connect := func() {
		eventually(t, "there is a connection", func() bool { return call(t, a, "b") == nil })
	}
	connect()
	var events []tcp.Event
	for e := range a.Events(t.Context()) {
		events = append(events, e)
		if len(events) == 2 {
			break
		}
		for range 10 {
			p.closeConns()
			eventually(t, "the loss is noticed", func() bool { return !peerStats(a, "b").Up })
			connect()
		}
	}
	require.True(t, events[1].Up)
}

func TestEventsEnd(t *testing.T) {
	c := newCluster(t, plain)
	a := c.join("a", tcp.Config{})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{}, 2)
	read := func(ctx context.Context) {
		for range a.Events(ctx) {
		}
		done <- struct{}{}
	}
	go read(ctx)
	cancel()
	<-done
	go read(t.Context())
	require.NoError(t, a.Close())
	<-done
	for range a.Events(t.Context()) {
		t.Error("a closed node without peers has an event")
	}
}

func TestStats(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, b := c.join("a", tcp.Config{}), c.join("b", tcp.Config{})
		b.Receive("s", func(string, []byte) {})
		for range 3 {
			require.NoError(t, a.Send("b", "s", []byte("four")))
		}
		require.NoError(t, a.Send("b", "no handler", []byte("four")))
		_, err := a.Call(t.Context(), "b", "echo", make([]byte, 100_000))
		require.NoError(t, err)
		eventually(t, "all is counted", func() bool {
			return peerStats(b, "a").MessagesReceived == 4 && peerStats(a, "b").BytesReceived == 100_000 &&
				peerStats(b, "a").RequestsReceived == 1 && peerStats(b, "a").ResponsesSent == 1 && peerStats(a, "b").Queued == 0
		})
		here, there := peerStats(a, "b"), peerStats(b, "a")
		require.Equal(t, uint64(4), here.MessagesSent)
		require.Equal(t, uint64(1), here.RequestsSent)
		require.Equal(t, uint64(1), here.ResponsesReceived)
		require.Equal(t, uint64(3*5+14+100_004), here.BytesSent)
		require.Equal(t, uint64(1), there.RequestsReceived)
		require.Equal(t, here.BytesSent, there.BytesReceived)
		require.Equal(t, uint64(1), there.Dropped, "the message without a handler")
		require.Equal(t, uint64(2), b.Stats().Accepted, "one TCP connection for small bodies and one for large ones")
		require.Equal(t, uint64(1), here.Connects)
		require.Zero(t, b.Stats().Refused)
		require.True(t, here.Up)
		require.Zero(t, here.CallsInFlight)
	})
}

func TestLog(t *testing.T) {
	c := newCluster(t, mutualTLS)
	var log bytes.Buffer
	a, b := c.join("a", tcp.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}), c.join("b", tcp.Config{})
	require.NoError(t, call(t, a, "b"))
	require.Error(t, call(t, a, "unknown"))
	withoutTLS, err := tcp.Listen("plain", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: c.resolve})
	require.NoError(t, err)
	defer withoutTLS.Close()
	require.Error(t, call(t, withoutTLS, "a"))
	require.NoError(t, b.Close())
	eventually(t, "a has noticed all", func() bool { return !peerStats(a, "b").Up && a.Stats().Refused == 1 })
	require.NoError(t, a.Close())
	for _, want := range []string{
		`level=INFO msg="tcp: peer connected" node=a peer=b`,
		`level=INFO msg="tcp: peer disconnected" node=a peer=b cause="read: closed by the peer"`,
		`level=WARN msg="tcp: dial failed" node=a peer=unknown error="resolve: no node \"unknown\""`,
		`level=WARN msg="tcp: connection refused" node=a address=127.0.0.1:`,
	} {
		require.Contains(t, log.String(), want)
	}
}
