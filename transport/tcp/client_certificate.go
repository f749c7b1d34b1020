package tcp

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"sync/atomic"
	"time"
)

// A clientCertificate is what GetClientCertificate has returned in a dial. The function may return
// another one by now, and peers may trust other authorities for it than this node does.
type clientCertificate struct {
	leaf   *x509.Certificate
	date   time.Time   // of the dial, by the clock of the TLS configuration
	used   time.Time   // of the dial, for durations
	shared atomic.Bool // GetCertificate has returned it, too
}

// recordClientCertificate makes a handshake with c store the result of its GetClientCertificate.
func (s tlsSource) recordClientCertificate(c *tls.Config) {
	get := c.GetClientCertificate
	if get == nil {
		return
	}
	c.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		certificate, err := get(request)
		if err != nil || certificate == nil || len(certificate.Certificate) == 0 {
			return certificate, err // the dial fails, and reports why
		}
		if leaf, err := x509.ParseCertificate(bytes.Clone(certificate.Certificate[0])); err == nil {
			s.dialled.Store(&clientCertificate{leaf: leaf, date: c.Time(), used: time.Now()})
		}
		return certificate, nil
	}
}

// isAlsoForAccepting reports whether the node has one certificate for both usages. It remembers that
// until the next dial, so that a renewed certificate is verified for both as well.
func (c *clientCertificate) isAlsoForAccepting(accepting *x509.Certificate) bool {
	if c.leaf.Equal(accepting) {
		c.shared.Store(true)
	}
	return c.shared.Load()
}

// problem returns an error if the dial was recent, and the certificate was unusable then and still is.
func (c *clientCertificate) problem(config *tls.Config) error {
	if time.Since(c.used) >= keepPeer {
		return nil
	}
	chain := []*x509.Certificate{c.leaf}
	if _, err := verifyClientLeaf(chain, config, c.date); err == nil {
		return nil
	}
	return verifyOwnChain(chain, config, verifyClientLeaf).Problem
}

// verifyClientLeaf is a chainVerifier that checks only the dates and the key usage of the leaf.
func verifyClientLeaf(chain []*x509.Certificate, _ *tls.Config, at time.Time) ([][]*x509.Certificate, error) {
	itself := x509.NewCertPool()
	itself.AddCert(chain[0])
	return chain[0].Verify(x509.VerifyOptions{Roots: itself, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}, CurrentTime: at})
}
