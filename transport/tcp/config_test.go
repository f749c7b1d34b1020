package tcp_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

func TestInvalidConfig(t *testing.T) {
	authority, err := tcp.NewAuthority()
	require.NoError(t, err)
	certificates := make([]tls.Certificate, 1)
	for want, config := range map[string]tcp.Config{
		"Config.Plaintext is false: must be true, or TLS":          {},
		"Config.Plaintext is true: must be false if TLS":           {Plaintext: true, TLS: issueTLS(t, authority, "a")},
		"Config.TLS: no certificate":                               {TLS: &tls.Config{RootCAs: x509.NewCertPool()}},
		"Config.TLS: RootCAs is nil":                               {TLS: &tls.Config{Certificates: certificates}},
		"Config.TLS: a certificate is empty":                       {TLS: &tls.Config{Certificates: certificates, RootCAs: x509.NewCertPool()}},
		`Config.TLS: no certificate carries the node name "a"`:     {TLS: issueTLS(t, authority, "b")},
		"Config.TLS: only one of GetCertificate and GetClientCert": {TLS: &tls.Config{Certificates: certificates, GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, nil }}},
		"Config.MaxMessage is 10: must be from 1024 to 268435456":  {Plaintext: true, MaxMessage: 10},
		"Config.MaxMessage is -1":                                  {Plaintext: true, MaxMessage: -1},
		"Config.MaxQueue is 2000: must be from 66560":              {Plaintext: true, MaxMessage: 1024, MaxQueue: 2000},
		"Config.MaxMemory is 1000: must be at least 51118080":      {Plaintext: true, MaxMemory: 1000},
		"Config.MaxCalls is 65537: must be from 1 to 65536":        {Plaintext: true, MaxCalls: 65537},
		"Config.MaxPeers is -5":                                    {Plaintext: true, MaxPeers: -5},
		"Config.MaxHandshakes is -5":                               {Plaintext: true, MaxHandshakes: -5},
		"Config.DialTimeout is 1ns: must be from 1ms to 10m0s":     {Plaintext: true, DialTimeout: 1},
		"Config.HandshakeTimeout is 1ns":                           {Plaintext: true, HandshakeTimeout: 1},
		"Config.KeepAlive is 2h0m0s":                               {Plaintext: true, KeepAlive: 2 * time.Hour},
		"Config.StallTimeout is 2h0m0s":                            {Plaintext: true, StallTimeout: 2 * time.Hour},
		"Config.IdleTimeout is 1ns":                                {Plaintext: true, IdleTimeout: 1},
		"Config.MinBackoff is 1ns":                                 {Plaintext: true, MinBackoff: 1},
		"Config.MaxBackoff is 1s: must be from 1m0s":               {Plaintext: true, MinBackoff: time.Minute, MaxBackoff: time.Second},
	} {
		_, err := tcp.Listen("a", "127.0.0.1:0", config)
		require.ErrorIs(t, err, tcp.ErrInvalid)
		require.ErrorContains(t, err, "tcp: invalid: "+want)
	}
	_, err = tcp.Listen("", "127.0.0.1:0", tcp.Config{Plaintext: true})
	require.ErrorIs(t, err, transport.ErrInvalidName)
	_, err = tcp.Listen("a", "no address", tcp.Config{Plaintext: true})
	require.Error(t, err)
}

// Two nodes have different limits. Each refuses what is over its own, and the connection is
// kept.
func TestNodesWithDifferentLimits(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, b := c.join("a", tcp.Config{MaxCalls: 1}), c.join("b", tcp.Config{MaxMessage: 2000})
		a.Serve("large", func(context.Context, string, []byte) ([]byte, error) { return make([]byte, 100_000), nil })
		for _, size := range []int{2001, 1_000_000} {
			_, err := a.Call(t.Context(), "b", "echo", make([]byte, size))
			require.ErrorIs(t, err, transport.ErrTooLarge, "the request")
			require.ErrorContains(t, err, "the request is over the node's MaxMessage (2000), and was not handled")
		}
		_, err := b.Call(t.Context(), "a", "large", nil)
		require.ErrorIs(t, err, transport.ErrTooLarge, "the response")
		require.ErrorContains(t, err, "the handler has run, but its response is over MaxMessage (2000)")
		require.NoError(t, call(t, a, "b"))
		require.Equal(t, uint64(1), peerStats(a, "a").Connects+peerStats(b, "b").Connects+1)

		started, release := make(chan struct{}), make(chan struct{})
		a.Serve("wait", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
			started <- struct{}{}
			select {
			case <-release:
			case <-ctx.Done():
			}
			return nil, nil
		})
		results := make(chan error, 2)
		for range 2 { // a accepts twice its MaxCalls
			go func() {
				_, err := b.Call(t.Context(), "a", "wait", nil)
				results <- err
			}()
			select {
			case <-started:
			case err := <-results:
				t.Fatalf("the call ended before its handler ran: %v", err)
			}
		}
		require.ErrorIs(t, call(t, b, "a"), transport.ErrOverflow)
		close(release)
		require.NoError(t, <-results)
		require.NoError(t, <-results)
		require.NoError(t, call(t, b, "a"), "a accepts calls again")
	})
}

// A request stops counting before its caller can have the response.
func TestCallerThatKeepsToTheLimitIsNeverRefused(t *testing.T) {
	c := newCluster(t, plain)
	c.join("a", tcp.Config{MaxCalls: 1}) // accepts two requests at once
	b := c.join("b", tcp.Config{})
	var callers sync.WaitGroup
	for range 2 {
		callers.Go(func() {
			for range 2000 {
				if !assert.NoError(t, call(t, b, "a")) {
					return
				}
			}
		})
	}
	callers.Wait()
}
