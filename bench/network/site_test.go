//go:build linux

package network

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/bench/internal/wan"
	"github.com/parley-go/parley/transport/tcp"
)

const peerPort = 7000

func peerAddress(h *wan.Host) string { return netip.AddrPortFrom(h.IP, peerPort).String() }

// A site is a network whose hosts have a folder and a certificate each.
type site struct {
	*wan.Network
	dir string
}

// newSite shapes the links at once, because a connection of TCP remembers its shortest round trip.
func newSite(t testing.TB, hosts int, link wan.Shape) *site {
	network, err := wan.New(hosts)
	require.NoError(t, err)
	t.Cleanup(func() { _ = network.Close() })
	network.SetShape(link)
	s := &site{network, t.TempDir()}
	s.certify(t)
	return s
}

func (s *site) path(h *wan.Host, name string) string { return filepath.Join(s.dir, h.Name, name) }

// certify writes certificates that carry a name for Parley, and an address for etcd and gRPC.
func (s *site) certify(t testing.TB) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader) // all certificates share it
	require.NoError(t, err)
	encodedKey, err := x509.MarshalPKCS8PrivateKey(key)
	require.NoError(t, err)
	authority := &x509.Certificate{
		Subject: pkix.Name{CommonName: "authority"}, NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().AddDate(1, 0, 0),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	sign := func(template *x509.Certificate) *pem.Block {
		encoded, err := x509.CreateCertificate(rand.Reader, template, authority, key.Public(), key)
		require.NoError(t, err)
		return &pem.Block{Type: "CERTIFICATE", Bytes: encoded}
	}
	files := map[string]*pem.Block{"authority.crt": sign(authority), "node.key": {Type: "PRIVATE KEY", Bytes: encodedKey}}
	for _, h := range s.Hosts {
		files["node.crt"] = sign(&x509.Certificate{
			Subject: pkix.Name{CommonName: h.Name}, NotBefore: authority.NotBefore, NotAfter: authority.NotAfter,
			DNSNames: []string{h.Name}, IPAddresses: []net.IP{h.IP.AsSlice()},
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		})
		require.NoError(t, os.MkdirAll(s.path(h, "certs"), 0o700))
		for name, block := range files {
			require.NoError(t, os.WriteFile(s.path(h, "certs/"+name), pem.EncodeToMemory(block), 0o600))
		}
	}
}

func (s *site) mutualTLS(t testing.TB, h *wan.Host) *tls.Config {
	read := func(name string) []byte {
		content, err := os.ReadFile(s.path(h, "certs/"+name))
		require.NoError(t, err)
		return content
	}
	config, err := tcp.Credentials{Authority: read("authority.crt"), Certificate: read("node.crt"), Key: read("node.key")}.TLS()
	require.NoError(t, err)
	config.ClientAuth = tls.RequireAndVerifyClientCert
	return config
}

// transport starts transport/tcp in this process, with its sockets on a host.
func (s *site) transport(t testing.TB, h *wan.Host) *tcp.Transport {
	return s.transportWithConfig(t, h, tcp.Config{})
}

// transportWithConfig adds the certificate and the network of a host to config.
func (s *site) transportWithConfig(t testing.TB, h *wan.Host, config tcp.Config) *tcp.Transport {
	listener, err := h.Listen(peerAddress(h))
	require.NoError(t, err)
	config.TLS = s.mutualTLS(t, h)
	config.Listener = listener
	config.Dial = h.Dial
	config.Resolve = s.resolve
	node, err := tcp.Listen(h.Name, "", config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = node.Close() })
	return node
}

func (s *site) resolve(name string) (string, error) {
	for _, h := range s.Hosts {
		if h.Name == name {
			return peerAddress(h), nil
		}
	}
	return "", fmt.Errorf("no host has the name %q", name)
}

// bytesOf returns the bytes that all hosts send while f runs.
func (s *site) bytesOf(f func()) float64 {
	before := s.SentBytes()
	f()
	return float64(s.SentBytes() - before)
}

// idleBytes waits for a period, and returns the bytes that all hosts have sent in a second.
func (s *site) idleBytes(period time.Duration) float64 {
	return s.bytesOf(func() { time.Sleep(period) }) / period.Seconds()
}

// percentOfLink returns which part of a period one link needs for some bytes.
func (s *site) percentOfLink(bytes int, period time.Duration) float64 {
	return 100 * float64(s.Shape().TimeToSend(bytes)) / float64(period)
}
