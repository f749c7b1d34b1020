package tcp_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport/tcp"
)

// signCertificate issues a certificate for one usage. Without an issuer, the result is an authority.
func signCertificate(t *testing.T, issuer *tls.Certificate, name string, usage x509.ExtKeyUsage, lasts time.Duration) *tls.Certificate {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	require.NoError(t, err)
	template := &x509.Certificate{
		Subject: pkix.Name{CommonName: name}, DNSNames: []string{name}, ExtKeyUsage: []x509.ExtKeyUsage{usage},
		NotBefore: time.Now().Add(-10 * day), NotAfter: time.Now().Add(lasts), IsCA: issuer == nil, BasicConstraintsValid: true,
	}
	if issuer == nil {
		issuer = &tls.Certificate{Leaf: template, PrivateKey: private}
	}
	der, err := x509.CreateCertificate(rand.Reader, template, issuer.Leaf, public, issuer.PrivateKey)
	require.NoError(t, err)
	leaf, err := x509.ParseCertificate(der)
	require.NoError(t, err)
	return &tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private, Leaf: leaf}
}

func poolOf(authority *tls.Certificate) *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(authority.Leaf)
	return pool
}

// twoCertificates returns a configuration whose GetClientCertificate uses all of its argument.
func twoCertificates(authority, accepting, dialling *tls.Certificate) *tls.Config {
	return &tls.Config{
		RootCAs:        poolOf(authority),
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return accepting, nil },
		GetClientCertificate: func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			if dialling == nil || len(request.AcceptableCAs) == 0 {
				return new(tls.Certificate), nil
			}
			return dialling, errors.Join(request.Context().Err(), request.SupportsCertificate(dialling))
		},
	}
}

func TestEachCertificateIsVerifiedForItsOwnUsage(t *testing.T) {
	const server, client = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	synctest.Test(t, func(t *testing.T) {
		authority := signCertificate(t, nil, "authority", x509.ExtKeyUsageAny, 1000*day)
		issue := func(name string, usage x509.ExtKeyUsage, days time.Duration) *tls.Certificate {
			return signCertificate(t, authority, name, usage, days*day)
		}
		for name, test := range map[string]struct {
			accepting, dialling *tls.Certificate
			problem             string
		}{
			"both are valid":      {issue("a", server, 90), issue("a", client, 90), ""},
			"dialling has ended":  {issue("a", server, 9), issue("a", client, -1), "GetClientCertificate: the certificate of this node expired"},
			"accepting has ended": {issue("a", server, -1), issue("a", client, 9), "the certificate of this node expired"},
			"two for accepting":   {issue("a", server, 9), issue("a", server, 9), "incompatible key usage"},
			"two for dialling":    {issue("a", client, 9), issue("a", client, 9), "incompatible key usage"},
		} {
			var network pipeNetwork
			c := newCluster(t, mutualTLS)
			a := c.join("a", network.attach("a", tcp.Config{TLS: twoCertificates(authority, test.accepting, test.dialling)}))
			b := c.join("b", network.attach("b", tcp.Config{TLS: twoCertificates(authority, issue("b", server, 9), issue("b", client, 9))}))
			err := errors.Join(call(t, a, "b"), call(t, b, "a"))
			status := a.Certificate()
			require.Equal(t, strings.HasSuffix(name, "has ended"), status.NotAfter.Before(time.Now()), name)
			if test.problem == "" {
				require.NoError(t, errors.Join(err, status.Problem), name)
			} else {
				require.Error(t, err, name)
				require.ErrorContains(t, status.Problem, test.problem, name)
			}
		}
	})
}

func TestNodeThatOnlyAcceptsNeedsNoClientCertificate(t *testing.T) {
	authority := signCertificate(t, nil, "authority", x509.ExtKeyUsageAny, day)
	accepting := signCertificate(t, authority, "a", x509.ExtKeyUsageServerAuth, day)
	a := newCluster(t, mutualTLS).listen("a", tcp.Config{TLS: twoCertificates(authority, accepting, nil)})
	require.NoError(t, a.Certificate().Problem)
}

// The node accepts the clients of one authority, and is itself a client of another.
func TestClientCertificateOfAnAuthorityThatOnlyPeersKnow(t *testing.T) {
	newAuthority := func(name string) *tls.Certificate { return signCertificate(t, nil, name, x509.ExtKeyUsageAny, 9*day) }
	servers, ours, theirs := newAuthority("servers"), newAuthority("ours"), newAuthority("theirs")
	for _, ignoresRequest := range []bool{false, true} {
		c := newCluster(t, mutualTLS)
		join := func(name string, issuer, accepted *tls.Certificate) *tcp.Transport {
			dialling := signCertificate(t, issuer, name, x509.ExtKeyUsageClientAuth, day)
			config := twoCertificates(servers, signCertificate(t, servers, name, x509.ExtKeyUsageServerAuth, day), dialling)
			config.ClientCAs = poolOf(accepted)
			if ignoresRequest {
				config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return dialling, nil }
			}
			return c.join(name, tcp.Config{TLS: config})
		}
		a, b := join("a", theirs, ours), join("b", ours, theirs)
		require.NoError(t, errors.Join(call(t, a, "b"), call(t, b, "a")))
		require.NoError(t, a.Certificate().Problem)
	}
}

// The worker accepts no connections, so it sets no ClientCAs.
func TestWorkerWithACertificateOfTheClientAuthority(t *testing.T) {
	const server, client = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	servers, clients := signCertificate(t, nil, "servers", x509.ExtKeyUsageAny, day), signCertificate(t, nil, "clients", x509.ExtKeyUsageAny, day)
	c := newCluster(t, mutualTLS)
	config := twoCertificates(servers, signCertificate(t, servers, "a", server, day), nil)
	config.ClientCAs = poolOf(clients)
	c.join("a", tcp.Config{TLS: config})
	config = twoCertificates(servers, signCertificate(t, servers, "worker", server, day), signCertificate(t, clients, "worker", client, day))
	worker := c.listen("worker", tcp.Config{TLS: config})
	require.NoError(t, call(t, worker, "a"))
	require.NoError(t, worker.Certificate().Problem)
}

// A renewingNode has certificates that a test can replace. Its peer is the node "b".
type renewingNode struct {
	*tcp.Transport
	authority           *tls.Certificate
	accepting, dialling atomic.Pointer[tls.Certificate]
	requests            atomic.Int64 // calls of GetClientCertificate
}

func startRenewingNode(t *testing.T) *renewingNode {
	n := &renewingNode{authority: signCertificate(t, nil, "authority", x509.ExtKeyUsageAny, 1000*day)}
	n.accepting.Store(signCertificate(t, n.authority, "a", x509.ExtKeyUsageAny, 90*day))
	network, c := new(pipeNetwork), newCluster(t, mutualTLS)
	ofPeer := signCertificate(t, n.authority, "b", x509.ExtKeyUsageAny, 90*day)
	c.join("b", network.attach("b", tcp.Config{TLS: twoCertificates(n.authority, ofPeer, ofPeer)}))
	n.Transport = c.join("a", network.attach("a", tcp.Config{TLS: &tls.Config{
		RootCAs:        poolOf(n.authority),
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return n.accepting.Load(), nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			n.requests.Add(1)
			return n.dialling.Load(), nil
		},
	}}))
	return n
}

func TestCertificateDoesNotCallGetClientCertificate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startRenewingNode(t)
		require.NoError(t, a.Certificate().Problem)
		require.Zero(t, a.requests.Load())
	})
}

func TestClientCertificateThatMayHaveBeenRenewedIsNoProblem(t *testing.T) {
	for _, lasts := range []time.Duration{10 * time.Second, -time.Second} {
		synctest.Test(t, func(t *testing.T) {
			a := startRenewingNode(t)
			a.dialling.Store(signCertificate(t, a.authority, "a", x509.ExtKeyUsageClientAuth, lasts))
			require.Equal(t, lasts < 0, call(t, a.Transport, "b") != nil)
			time.Sleep(30 * time.Second)
			require.Equal(t, lasts < 0, a.Certificate().Problem != nil)
			time.Sleep(time.Minute)
			require.NoError(t, a.Certificate().Problem)
			require.Equal(t, a.accepting.Load().Leaf.NotAfter, a.Certificate().NotAfter)
		})
	}
}

func TestRenewedCertificateForBothUsagesIsVerifiedForBoth(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := startRenewingNode(t)
		a.dialling.Store(a.accepting.Load())
		require.NoError(t, call(t, a.Transport, "b"))
		require.NoError(t, a.Certificate().Problem)
		a.accepting.Store(signCertificate(t, a.authority, "a", x509.ExtKeyUsageServerAuth, day))
		a.dialling.Store(a.accepting.Load())
		require.ErrorContains(t, a.Certificate().Problem, "incompatible key usage")
	})
}

func TestCertificateDescribesWhatCallersSee(t *testing.T) {
	const anyUsage = x509.ExtKeyUsageAny
	authority := signCertificate(t, nil, "authority", anyUsage, 365*day)
	first := signCertificate(t, authority, "b", anyUsage, day)
	expired := signCertificate(t, authority, "b", anyUsage, -time.Hour)
	renewed := signCertificate(t, authority, "b", anyUsage, 90*day)
	for _, row := range []struct {
		name         string
		certificates []tls.Certificate
		serverName   string
		want         *tls.Certificate
	}{
		{"only callbacks", nil, "", renewed},
		{"Certificates too", []tls.Certificate{*first}, "", first},
		{"Certificates and a ServerName", []tls.Certificate{*first}, "cluster", renewed},
		{"the first has expired", []tls.Certificate{*expired}, "", renewed},
		{"the first has expired, and a ServerName", []tls.Certificate{*expired}, "cluster", renewed},
	} {
		t.Run(row.name, func(t *testing.T) {
			c := newCluster(t, mutualTLS)
			config := twoCertificates(authority, renewed, renewed)
			config.Certificates = row.certificates
			config.ServerName = row.serverName
			b := c.join("b", tcp.Config{TLS: config})

			var seen atomic.Pointer[x509.Certificate]
			own := signCertificate(t, authority, "a", anyUsage, day)
			caller := twoCertificates(authority, own, own)
			caller.ServerName = row.serverName
			caller.VerifyConnection = func(state tls.ConnectionState) error {
				seen.Store(state.PeerCertificates[0])
				return nil
			}
			require.NoError(t, call(t, c.join("a", tcp.Config{TLS: caller}), "b"))
			require.Equal(t, row.want.Leaf.NotAfter, seen.Load().NotAfter)
			require.Equal(t, row.want.Leaf.NotAfter, b.Certificate().NotAfter)
			require.NoError(t, b.Certificate().Problem)
			require.Equal(t, row.certificates, config.Certificates, "the configuration of the program has changed")
		})
	}
}

func TestExpiredFirstCertificateWithoutARenewalIsAProblem(t *testing.T) {
	const anyUsage = x509.ExtKeyUsageAny
	authority := signCertificate(t, nil, "authority", anyUsage, 365*day)
	expired := signCertificate(t, authority, "b", anyUsage, -time.Hour)
	renewed := signCertificate(t, authority, "b", anyUsage, 90*day)
	own := signCertificate(t, authority, "a", anyUsage, day)
	for name, get := range map[string]func(*tls.ClientHelloInfo) (*tls.Certificate, error){
		"the callback has none":     func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return nil, nil },
		"the callback has the same": func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return expired, nil },
		"the callback needs a server name": func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
			if hello.ServerName != "b" {
				return nil, errors.New("unknown server name")
			}
			return renewed, nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, mutualTLS)
			config := twoCertificates(authority, nil, renewed)
			config.Certificates = []tls.Certificate{*expired}
			config.GetCertificate = get
			b := c.join("b", tcp.Config{TLS: config})
			a := c.join("a", tcp.Config{TLS: twoCertificates(authority, own, own)})

			require.ErrorContains(t, call(t, a, "b"), "expired")
			require.ErrorContains(t, b.Certificate().Problem, "expired")
			require.Equal(t, expired.Leaf.NotAfter, b.Certificate().NotAfter)
		})
	}
}

func TestNodeThatOnlyDialsHasNoProblemAfterARenewal(t *testing.T) {
	const anyUsage = x509.ExtKeyUsageAny
	authority := signCertificate(t, nil, "authority", anyUsage, 365*day)
	renewed := signCertificate(t, authority, "a", anyUsage, 90*day)
	peer := signCertificate(t, authority, "b", anyUsage, 90*day)
	c := newCluster(t, mutualTLS)
	c.join("b", tcp.Config{TLS: twoCertificates(authority, peer, peer)})
	config := twoCertificates(authority, renewed, renewed)
	config.Certificates = []tls.Certificate{*signCertificate(t, authority, "a", anyUsage, -time.Hour)}
	a := c.join("a", tcp.Config{TLS: config})

	require.NoError(t, call(t, a, "b"))
	require.NoError(t, a.Certificate().Problem)
}

// For a dial, package tls chooses among Certificates by their authorities.
func TestCertificateOfANodeThatOnlyDialsNeedNotComeFirst(t *testing.T) {
	const anyUsage = x509.ExtKeyUsageAny
	authority := signCertificate(t, nil, "authority", anyUsage, 365*day)
	otherAuthority := signCertificate(t, nil, "other", anyUsage, 365*day)
	foreign := signCertificate(t, otherAuthority, "web", anyUsage, day)
	own := signCertificate(t, authority, "a", anyUsage, 90*day)
	peer := signCertificate(t, authority, "b", anyUsage, 90*day)
	c := newCluster(t, mutualTLS)
	c.join("b", tcp.Config{TLS: twoCertificates(authority, peer, peer)})
	config := &tls.Config{RootCAs: poolOf(authority), Certificates: []tls.Certificate{*foreign, *own}}
	a := c.join("a", tcp.Config{TLS: config})

	require.NoError(t, call(t, a, "b"))
	require.NoError(t, a.Certificate().Problem)
	require.Equal(t, own.Leaf.NotAfter, a.Certificate().NotAfter)
}
