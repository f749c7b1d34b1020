package main

import (
	"context"
	"crypto/tls"
	"net"
	"sync"

	"github.com/hashicorp/memberlist"

	"github.com/parley-go/parley/transport/tcp"
)

// In these pairs, both libraries include their transport.
var (
	unencrypted = []impl{parleyOnTCP(func(string) *tls.Config { return nil }), memberlistLAN}
	encrypted   = []impl{parleyOnTCP(certify), {"memberlist", startMemberlist(setSecretKey)}}
)

func setSecretKey(c *memberlist.Config) { c.SecretKey = make([]byte, 32) }

// parleyOnTCP runs transport/tcp on the sockets of the simulator.
func parleyOnTCP(tlsOf func(name string) *tls.Config) impl {
	return impl{"parley", func(node *meter, seed string, observe func(string, bool)) {
		security := tlsOf(node.Local())
		t := must(tcp.Listen(node.Local(), "", tcp.Config{
			TLS:       security,
			Plaintext: security == nil,
			Listener:  must(node.listen(port)),
			Dial:      func(ctx context.Context, name string) (net.Conn, error) { return node.dial(ctx, name, port) },
		}))
		context.AfterFunc(node.Context(), func() { _ = t.Close() })
		startGossip(node.Context(), t, seed, observe)
	}}
}

// authority is created in the first simulation, so that its certificate is valid in virtual time.
var authority = sync.OnceValues(tcp.NewAuthority)

func certify(name string) *tls.Config {
	credentials := must(must(authority()).Issue(name))
	return must(credentials.TLS())
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}
