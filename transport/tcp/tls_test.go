package tcp_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"math/big"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

func issueTLS(t *testing.T, authority *tcp.Authority, name string) *tls.Config {
	t.Helper()
	credentials, err := authority.Issue(name)
	require.NoError(t, err)
	config, err := credentials.TLS()
	require.NoError(t, err)
	return config
}

// uncheckedTLS is like issueTLS, but Listen does not notice that the certificate has another
// name than the node.
func uncheckedTLS(t *testing.T, authority *tcp.Authority, name string) *tls.Config {
	t.Helper()
	config := issueTLS(t, authority, name)
	certificate := &config.Certificates[0]
	config.GetCertificate = func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return certificate, nil }
	config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return certificate, nil }
	return config
}

// A node with a valid certificate cannot use the name of another node, as caller or as
// callee.
func TestCertificateOfAnotherNode(t *testing.T) {
	c := newCluster(t, mutualTLS)
	a := c.join("a", tcp.Config{})
	impostor := c.join("b", tcp.Config{TLS: uncheckedTLS(t, c.authority, "mallory")})
	for _, err := range []error{call(t, a, "b"), call(t, impostor, "a")} {
		require.ErrorIs(t, err, transport.ErrUnreachable)
		require.ErrorContains(t, err, `does not carry the node name "b"`)
	}
	require.Zero(t, peerStats(a, "b").Connects)
}

// A node has moved, and its old address belongs to another node now. Resolve returns the old
// address for some time.
func TestAddressOfAnotherNode(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, c *cluster) {
		a, b := c.join("a", tcp.Config{MinBackoff: time.Millisecond}), c.join("b", tcp.Config{})
		moved := c.join("moved", tcp.Config{})
		require.NoError(t, call(t, a, "moved"))
		require.NoError(t, moved.Close())
		c.setAddress("moved", b.Addr().String())
		eventually(t, "a has noticed it", func() bool { return !peerStats(a, "moved").Up })
		require.ErrorIs(t, call(t, a, "moved"), transport.ErrUnreachable)
		require.NoError(t, call(t, a, "b"))
		c.join("moved", tcp.Config{}) // has another address
		eventually(t, "a finds the node", func() bool { return call(t, a, "moved") == nil })
	})
}

func TestRejectedCertificates(t *testing.T) {
	c := newCluster(t, mutualTLS)
	otherAuthority, err := tcp.NewAuthority()
	require.NoError(t, err)
	foreign := issueTLS(t, otherAuthority, "foreign")
	foreign.RootCAs = issueTLS(t, c.authority, "foreign").RootCAs // it accepts a, and a must not accept it
	foreign.ClientCAs = foreign.RootCAs
	wildcard := uncheckedTLS(t, c.authority, "*.cluster")

	a := c.join("a", tcp.Config{})
	for name, config := range map[string]*tls.Config{"foreign": foreign, "node.cluster": wildcard} {
		node := c.join(name, tcp.Config{TLS: config})
		require.ErrorIs(t, call(t, node, "a"), transport.ErrUnreachable, name)
		require.ErrorIs(t, call(t, a, name), transport.ErrUnreachable, name)
		require.Zero(t, peerStats(a, name).Connects)
	}
	withoutTLS, err := tcp.Listen("plain", "127.0.0.1:0", tcp.Config{Plaintext: true, Resolve: c.resolve})
	require.NoError(t, err)
	defer withoutTLS.Close()
	require.ErrorIs(t, call(t, withoutTLS, "a"), transport.ErrUnreachable)
}

func TestVerifyConnectionIsCalledOnBothSides(t *testing.T) {
	c := newCluster(t, mutualTLS)
	strict := issueTLS(t, c.authority, "strict")
	strict.VerifyConnection = func(tls.ConnectionState) error { return errors.New("revoked") }
	node := c.join("strict", tcp.Config{TLS: strict})
	a := c.join("a", tcp.Config{})
	require.ErrorContains(t, call(t, node, "a"), "revoked")
	require.ErrorIs(t, call(t, a, "strict"), transport.ErrUnreachable)
}

// Functions that check for revoked certificates read the verified chain, whichever side
// dials.
func TestVerifyFunctionsGetTheVerifiedChain(t *testing.T) {
	c := newCluster(t, mutualTLS)
	var checks atomic.Int32
	check := func(chains [][]*x509.Certificate) error {
		checks.Add(1)
		if len(chains) != 1 || len(chains[0]) != 2 || !chains[0][1].IsCA {
			return fmt.Errorf("got %d chains, want the one with the peer and its authority", len(chains))
		}
		return nil
	}
	config := issueTLS(t, c.authority, "a")
	config.VerifyConnection = func(s tls.ConnectionState) error { return check(s.VerifiedChains) }
	config.VerifyPeerCertificate = func(_ [][]byte, chains [][]*x509.Certificate) error { return check(chains) }
	a, b := c.join("a", tcp.Config{TLS: config}), c.join("b", tcp.Config{})
	require.NoError(t, call(t, a, "b"))
	require.EqualValues(t, 2, checks.Load())
	require.NoError(t, call(t, b, "a"))
	require.EqualValues(t, 4, checks.Load())
}

// The certificates and authorities of running nodes are replaced one after the other. All
// nodes can call each other at any time, and in the end the old authority is no longer
// accepted.
func TestReplaceAuthorityWhileNodesRun(t *testing.T) {
	c := newCluster(t, mutualTLS)
	newAuthority, err := tcp.NewAuthority()
	require.NoError(t, err)
	pool := func(authorities ...*tcp.Authority) *x509.CertPool {
		p := x509.NewCertPool()
		for _, a := range authorities {
			certificate, _, err := a.PEM()
			require.NoError(t, err)
			require.True(t, p.AppendCertsFromPEM(certificate))
		}
		return p
	}
	names := []string{"a", "b", "c"}
	current := map[string]*atomic.Pointer[tls.Config]{}
	nodes := map[string]*tcp.Transport{}
	for _, name := range names {
		p := &atomic.Pointer[tls.Config]{}
		p.Store(issueTLS(t, c.authority, name))
		current[name] = p
		nodes[name] = c.join(name, tcp.Config{
			IdleTimeout: 10 * time.Millisecond, // so that each call needs a new connection
			TLS:         &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return p.Load(), nil }},
		})
	}
	callAll := func() {
		eventually(t, "all connections are closed", func() bool {
			for _, from := range names {
				for _, to := range names {
					if peerStats(nodes[from], to).Up {
						return false
					}
				}
			}
			return true
		})
		for _, from := range names {
			for _, to := range names {
				require.NoError(t, call(t, nodes[from], to), "from %s to %s", from, to)
			}
		}
	}
	steps := []func(name string) (*tcp.Authority, *x509.CertPool){
		func(string) (*tcp.Authority, *x509.CertPool) { return c.authority, pool(c.authority, newAuthority) },
		func(string) (*tcp.Authority, *x509.CertPool) { return newAuthority, pool(c.authority, newAuthority) },
		func(string) (*tcp.Authority, *x509.CertPool) { return newAuthority, pool(newAuthority) },
	}
	callAll()
	for _, step := range steps {
		for _, name := range names {
			issuer, accepted := step(name)
			config := issueTLS(t, issuer, name)
			config.RootCAs, config.ClientCAs = accepted, nil
			current[name].Store(config)
			callAll()
		}
	}
	late := c.join("late", tcp.Config{}) // with a certificate of the old authority
	require.ErrorIs(t, call(t, late, "a"), transport.ErrUnreachable)
	require.ErrorIs(t, call(t, nodes["a"], "late"), transport.ErrUnreachable)
}

// Certificate managers issue DNS names, and SPIFFE IDs, which are URIs. Each can be the name
// of a node.
func TestNamesFromCertificateManagers(t *testing.T) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	require.NoError(t, err)
	now := time.Now()
	authority := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour),
		IsCA: true, BasicConstraintsValid: true, KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, authority, authority, key.Public(), key)
	require.NoError(t, err)
	root, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(root)

	c := newCluster(t, mutualTLS)
	join := func(name string) *tcp.Transport {
		template := &x509.Certificate{
			SerialNumber: big.NewInt(2), NotBefore: now.Add(-time.Hour), NotAfter: now.Add(time.Hour),
			ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
		}
		id, err := url.Parse(name)
		require.NoError(t, err)
		if id.Scheme != "" {
			template.URIs = []*url.URL{id}
		} else {
			template.DNSNames = []string{name}
		}
		der, err := x509.CreateCertificate(rand.Reader, template, root, key.Public(), key)
		require.NoError(t, err)
		return c.join(name, tcp.Config{TLS: &tls.Config{
			Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: roots,
		}})
	}
	a, b := join("spiffe://cluster.example/node/a"), join("b.cluster.example")
	require.NoError(t, call(t, a, b.Local()))
	require.NoError(t, call(t, b, a.Local()))
	require.NoError(t, call(t, a, join("parley://production/c").Local()))
}

// The certificate of "c" has the URI "parley:c". As a second name, that would pass an Allow that rejects "c".
func TestCertificateHasNoSecondName(t *testing.T) {
	c := newCluster(t, mutualTLS)
	a := c.join("a", tcp.Config{Allow: func(peer, _ string, _ bool) bool { return peer != "c" }})
	require.ErrorIs(t, call(t, c.join("c", tcp.Config{}), "a"), transport.ErrDenied)

	renamed := c.join("parley:c", tcp.Config{TLS: uncheckedTLS(t, c.authority, "c")})
	require.ErrorIs(t, call(t, renamed, "a"), transport.ErrUnreachable)
	require.ErrorContains(t, call(t, a, "parley:c"), `does not carry the node name "parley:c"`)

	require.NoError(t, call(t, c.join("parley:d", tcp.Config{}), "a"), "its certificate was issued for that name")
}

// A connection is kept when the certificates of its nodes expire. The nodes need new ones for
// the next connection.
func TestCertificatesExpireWhileConnected(t *testing.T) {
	c := newCluster(t, mutualTLS)
	var later atomic.Int64
	clock := func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	join := func(name string) *tcp.Transport {
		config := issueTLS(t, c.authority, name)
		config.Time = clock
		return c.join(name, tcp.Config{TLS: config, MinBackoff: time.Millisecond})
	}
	a, b := join("a"), join("b")
	p := newProxy(t, b.Addr().String())
	c.setAddress("b", p.addr())
	require.NoError(t, call(t, a, "b"))
	later.Store(int64(2 * 365 * 24 * time.Hour))
	require.NoError(t, call(t, a, "b"))
	require.Equal(t, uint64(1), peerStats(a, "b").Connects)
	p.closeConns()
	eventually(t, "a has noticed it", func() bool { return !peerStats(a, "b").Up })
	eventually(t, "the error names the reason", func() bool {
		err := call(t, a, "b")
		return err != nil && strings.Contains(err.Error(), "certificate has expired")
	})
}

func TestAnyNodeNameCanBeCertified(t *testing.T) {
	c := newCluster(t, mutualTLS)
	for _, name := range []string{"127.0.0.1:7001", "two words", "ä/ö?#%", "\xff\x00", "_x-", "a..b"} {
		node := c.join(name, tcp.Config{})
		from := make(chan string, 1)
		node.Serve("caller", func(_ context.Context, caller string, _ []byte) ([]byte, error) {
			from <- caller
			return nil, nil
		})
		a := c.join("caller of "+name, tcp.Config{})
		_, err := a.Call(t.Context(), name, "caller", nil)
		require.NoError(t, err, "%q", name)
		require.Equal(t, a.Local(), <-from)
	}
}

func TestParseAuthority(t *testing.T) {
	authority, err := tcp.NewAuthority()
	require.NoError(t, err)
	certificate, key, err := authority.PEM()
	require.NoError(t, err)
	parsed, err := tcp.ParseAuthority(certificate, key)
	require.NoError(t, err)

	c := newCluster(t, mutualTLS)
	c.authority = authority
	a := c.join("a", tcp.Config{})
	c.authority = parsed
	c.join("b", tcp.Config{})
	require.NoError(t, call(t, a, "b"))

	node, err := authority.Issue("a")
	require.NoError(t, err)
	_, err = tcp.ParseAuthority(node.Certificate, node.Key)
	require.ErrorContains(t, err, "not that of an authority")
	_, err = tcp.ParseAuthority(certificate, node.Key)
	require.Error(t, err)
	_, err = authority.Issue("")
	require.ErrorIs(t, err, transport.ErrInvalidName)
	_, err = tcp.Credentials{Certificate: node.Certificate, Key: node.Key}.TLS()
	require.ErrorContains(t, err, "Authority")
}
