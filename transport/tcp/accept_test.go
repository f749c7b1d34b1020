package tcp_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// Many connections from a host without a certificate stay silent and come back when they
// are closed. Nodes must still be able to connect, even from the same address.
func TestSilentConnectionsDoNotKeepNodesOut(t *testing.T) {
	c := newCluster(t, mutualTLS)
	hub := c.join("hub", tcp.Config{MaxHandshakes: 64, HandshakeTimeout: time.Minute})
	ctx, cancel := context.WithCancel(t.Context())
	var strangers sync.WaitGroup
	defer strangers.Wait()
	defer cancel()
	for range 200 {
		strangers.Go(func() {
			pause := time.NewTicker(250 * time.Millisecond)
			defer pause.Stop()
			for ctx.Err() == nil {
				if conn, err := net.Dial("tcp", hub.Addr().String()); err == nil {
					stop := context.AfterFunc(ctx, func() { conn.Close() })
					_, _ = conn.Read(make([]byte, 1)) // until the hub closes the connection
					stop()
					conn.Close()
				}
				select {
				case <-pause.C:
				case <-ctx.Done():
				}
			}
		})
	}
	eventually(t, "the hub closes silent connections", func() bool { return hub.Stats().Refused > 100 })
	for i := range 20 {
		node := c.join(fmt.Sprint("node-", i), tcp.Config{MinBackoff: 10 * time.Millisecond, MaxBackoff: 10 * time.Millisecond})
		eventually(t, "the node is connected", func() bool { return call(t, node, "hub") == nil })
	}
}

// If there are too many handshakes, those of the address with the most end first.
func TestHandshakesOfOneAddressDoNotEndThoseOfOthers(t *testing.T) {
	c := newCluster(t, plain)
	hub := c.join("hub", tcp.Config{MaxHandshakes: 4, HandshakeTimeout: time.Minute})
	dial := func(from string) net.Conn {
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(from)}}
		conn, err := dialer.DialContext(t.Context(), "tcp", hub.Addr().String())
		if err != nil {
			t.Skipf("this system has no address %s: %v", from, err)
		}
		t.Cleanup(func() { conn.Close() })
		return conn
	}
	quiet := dial("127.0.0.2")
	for range 20 {
		dial("127.0.0.3")
	}
	eventually(t, "the others are closed", func() bool { return hub.Stats().Refused == 17 })
	require.NoError(t, quiet.SetReadDeadline(time.Now().Add(50*time.Millisecond)))
	_, err := quiet.Read(make([]byte, 1))
	var timeout net.Error
	require.ErrorAs(t, err, &timeout)
	require.True(t, timeout.Timeout(), "the connection is still open")
}

// Strangers and nodes that use a wrong name do not count against MaxPeers.
func TestRefusedNodesTakeNoPlace(t *testing.T) {
	c := newCluster(t, mutualTLS)
	hub := c.join("hub", tcp.Config{MaxPeers: 1})
	foreign := newCluster(t, mutualTLS)
	foreign.setAddress("hub", hub.Addr().String())
	for i := range 3 {
		stranger := foreign.listen(fmt.Sprint("stranger-", i), tcp.Config{})
		require.ErrorIs(t, call(t, stranger, "hub"), transport.ErrUnreachable)
		impostor := c.listen(fmt.Sprint("impostor-", i), tcp.Config{TLS: uncheckedTLS(t, c.authority, "mallory")})
		require.ErrorIs(t, call(t, impostor, "hub"), transport.ErrUnreachable)
	}
	require.Empty(t, hub.Stats().Peers)
	require.NoError(t, call(t, c.join("a", tcp.Config{}), "hub"))
}

func TestSilentConnectionsAreClosed(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a := c.join("a", tcp.Config{HandshakeTimeout: 50 * time.Millisecond})
		conn, err := net.Dial("tcp", a.Addr().String())
		require.NoError(t, err)
		defer conn.Close()
		require.NoError(t, conn.SetReadDeadline(time.Now().Add(10*time.Second)))
		_, err = conn.Read(make([]byte, 1))
		require.ErrorContains(t, err, "EOF")
	})
}

// A cluster starts: 500 nodes connect to one at the same time.
func TestManyNodesConnectAtOnce(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		nodes := 500
		if c.authority != nil {
			nodes = 100 // 500 take several seconds of processor time
		}
		config := tcp.Config{HandshakeTimeout: time.Minute, DialTimeout: time.Minute, KeepAlive: time.Minute}
		hub := c.join("hub", config)
		start := make(chan struct{})
		var calls sync.WaitGroup
		for i := range nodes {
			node := c.listen(fmt.Sprint("node-", i), config)
			calls.Go(func() {
				<-start
				if err := call(t, node, "hub"); err != nil {
					t.Errorf("%s: %v", node.Local(), err)
				}
			})
		}
		close(start)
		calls.Wait()
		require.Zero(t, hub.Stats().Refused)
	})
}

// Two processes use one name by mistake. The one that was started first learns it from
// its errors.
func TestTwoProcessesWithOneName(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		c.join("hub", tcp.Config{})
		config := tcp.Config{MinBackoff: time.Millisecond, MaxBackoff: time.Millisecond}
		first, second := c.listen("a", config), c.listen("a", config)
		require.NoError(t, call(t, first, "hub"))
		require.NoError(t, call(t, second, "hub"))
		var err error
		eventually(t, "the first has lost its connection", func() bool {
			err = call(t, first, "hub")
			return err != nil && !peerStats(first, "hub").Up && peerStats(first, "hub").DialFailures > 0
		})
		require.ErrorIs(t, err, transport.ErrUnreachable)
		require.ErrorContains(t, err, `another process with the node name "a" is connected from`)
		require.NoError(t, call(t, second, "hub"))
	})
}

// A load balancer or monitor connects and closes the connection, to see whether the port
// is open.
func TestHealthProbeIsNoWarning(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		var log bytes.Buffer
		a := c.join("a", tcp.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		for i := range 10 {
			conn, err := net.Dial("tcp", a.Addr().String())
			require.NoError(t, err)
			if runtime.GOOS == "windows" { // there Accept drops a connection that is reset already
				eventually(t, "the node has accepted it", func() bool { return a.Stats().Accepted > uint64(i) })
			}
			if i%2 == 0 {
				require.NoError(t, conn.(*net.TCPConn).SetLinger(0)) // close with a reset
			}
			require.NoError(t, conn.Close())
		}
		eventually(t, "the node has noticed all", func() bool { return a.Stats().Refused == 10 })
		require.NoError(t, a.Close())
		require.Empty(t, log.String())
	})
}

func TestIdleConnectionIsClosed(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, b := c.join("a", tcp.Config{IdleTimeout: 100 * time.Millisecond}), c.join("b", tcp.Config{})
		started, release := make(chan struct{}), make(chan struct{})
		b.Serve("wait", func(context.Context, string, []byte) ([]byte, error) {
			close(started)
			<-release
			return nil, nil
		})
		result := make(chan error, 1)
		go func() {
			_, err := a.Call(t.Context(), "b", "wait", nil)
			result <- err
		}()
		<-started
		start := time.Now()
		eventually(t, "a call has taken longer than IdleTimeout", func() bool { return time.Since(start) > 300*time.Millisecond })
		close(release)
		require.NoError(t, <-result)
		eventually(t, "the connection is closed", func() bool { return !peerStats(a, "b").Up && !peerStats(b, "a").Up })
		require.NoError(t, call(t, a, "b"), "there is no backoff")
		require.Equal(t, uint64(2), peerStats(a, "b").Connects)
	})
}

// Calls that come just when the connection is closed for being idle use another one.
func TestCallsWhileIdleConnectionsAreClosed(t *testing.T) {
	c := newCluster(t, plain)
	a := c.join("a", tcp.Config{IdleTimeout: 10 * time.Millisecond})
	c.join("b", tcp.Config{})
	for i := 0; peerStats(a, "b").Connects < 20; i++ {
		require.NoError(t, call(t, a, "b"))
		pause := time.NewTimer(10*time.Millisecond + time.Duration(i%20)*100*time.Microsecond)
		<-pause.C
	}
}

// What the user configures cannot weaken TLS, whichever side dials.
func TestTLS13AndCertificatesAreRequired(t *testing.T) {
	c := newCluster(t, mutualTLS)
	weak := issueTLS(t, c.authority, "weak")
	weak.MinVersion, weak.MaxVersion = tls.VersionTLS10, tls.VersionTLS12
	weak.ClientAuth = tls.NoClientCert
	weak.InsecureSkipVerify = true
	weak.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return weak, nil }
	before := weak.Clone()
	node := c.join("weak", tcp.Config{TLS: weak})

	dial := func(config *tls.Config, deadline time.Time) error {
		config.InsecureSkipVerify = true // do not check the name
		conn, err := tls.Dial("tcp", node.Addr().String(), config)
		if err != nil {
			return err
		}
		defer conn.Close()
		_ = conn.SetDeadline(deadline)
		_, err = conn.Read(make([]byte, 1)) // returns the error of the server
		return err
	}
	old := issueTLS(t, c.authority, "old")
	old.MinVersion, old.MaxVersion = 0, tls.VersionTLS12
	require.ErrorContains(t, dial(old, time.Time{}), "protocol version")
	require.ErrorContains(t, dial(&tls.Config{}, time.Time{}), "certificate required")
	var timeout net.Error
	require.ErrorAs(t, dial(issueTLS(t, c.authority, "good"), time.Now().Add(300*time.Millisecond)), &timeout, "the node waits for the hello")

	require.Equal(t, before.MinVersion, weak.MinVersion, "the user's configuration was changed")
	require.Equal(t, before.MaxVersion, weak.MaxVersion)
	require.Equal(t, before.ClientAuth, weak.ClientAuth)
	require.Nil(t, weak.VerifyConnection)
}
