package tcp

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// A CertificateStatus describes the certificate that a node shows to its peers. If the node has
// another one for dialling, the dates say when both are valid, and the Problem may be of either.
type CertificateStatus struct {
	// NotBefore and NotAfter say when the certificate is valid. They are zero if the node has none.
	NotBefore, NotAfter time.Time
	// AuthorityNotAfter is when the first of the authorities in its chain expires. It is zero
	// if the node finds no chain to an authority that it trusts.
	AuthorityNotAfter time.Time
	// Problem says why peers refuse the certificate, or is nil.
	Problem error
	// WrongName says that the Problem is the name: the certificate is that of another node.
	WrongName bool
	// ReloadError says why LoadTLS cannot load the present files, or is nil. The node then uses
	// older ones, and would fail to start again.
	ReloadError error
}

// Certificate verifies the certificate that this node would use for a new connection, as a peer
// with the same authorities and the same clock would. Open connections outlast a certificate that
// expires, so a fault can stay unseen until the next restart unless the program asks.
// With Plaintext, the result is the zero value.
//
// Certificate calls GetConfigForClient and GetCertificate of Config.TLS with a ClientHelloInfo that
// has only a ServerName. It calls GetClientCertificate in a handshake within the process, and verifies
// the result for dialling. It does not call VerifyConnection or VerifyPeerCertificate.
func (t *Transport) Certificate() CertificateStatus {
	if t.config.TLS == nil {
		return CertificateStatus{}
	}
	info := &tls.ClientHelloInfo{ServerName: t.name}
	config, err := t.tls.current(info)
	if err != nil {
		return CertificateStatus{Problem: err}
	}
	certificates := config.Certificates
	if config.GetCertificate != nil {
		certificate, err := config.GetCertificate(info)
		if err != nil {
			return CertificateStatus{Problem: fmt.Errorf("GetCertificate: %w", err)}
		}
		if certificate != nil {
			certificates = []tls.Certificate{*certificate}
		}
	}
	status := t.verifyCertificates(certificates, config)
	status.ReloadError = reloadErrorOf(config, info)
	return status
}

// verifyCertificates verifies the certificates for accepting, and the one for dialling.
func (t *Transport) verifyCertificates(accepting []tls.Certificate, config *tls.Config) CertificateStatus {
	if config.GetClientCertificate == nil {
		return t.verifyCertificate(accepting, config, verifyBothUsages)
	}
	dialling, err := clientCertificate(config, t.config.HandshakeTimeout)
	if err == nil && len(accepting) == 1 && slices.EqualFunc(accepting[0].Certificate, dialling.Certificate, bytes.Equal) {
		return t.verifyCertificate(accepting, config, verifyBothUsages)
	}
	var client CertificateStatus
	switch {
	case err == nil:
		client = t.verifyCertificate([]tls.Certificate{*dialling}, config, verifyForDialling)
	case t.dials.Load() > 0 && hasSameAuthorities(config) && !errors.Is(err, errNotAsked):
		// A node that only accepts needs no such certificate, and peers with other authorities
		// ask for another one.
		client.Problem = err
	}
	if client.Problem != nil {
		client.Problem = fmt.Errorf("GetClientCertificate: %w", client.Problem)
	}
	return combineStatuses(t.verifyCertificate(accepting, config, verifyForAccepting), client)
}

// verifyCertificate verifies the first of certificates that permits the name of this node.
func (t *Transport) verifyCertificate(certificates []tls.Certificate, config *tls.Config, verify chainVerifier) CertificateStatus {
	chain, err := ownChain(certificates, t.name, t.config.VerifyName)
	if chain == nil {
		return CertificateStatus{Problem: err}
	}
	status := verifyOwnChain(chain, config, verify)
	if err != nil {
		status.Problem, status.WrongName = err, true
	}
	return status
}

// combineStatuses returns the first problem of two certificates, and the time in which both are valid.
func combineStatuses(a, b CertificateStatus) CertificateStatus {
	if a.Problem == nil {
		a.Problem, a.WrongName = b.Problem, b.WrongName
	}
	if b.NotBefore.After(a.NotBefore) {
		a.NotBefore = b.NotBefore
	}
	a.NotAfter = earlierEnd(a.NotAfter, b.NotAfter)
	a.AuthorityNotAfter = earlierEnd(a.AuthorityNotAfter, b.AuthorityNotAfter)
	return a
}

// earlierEnd ignores a time that is zero, which means unknown.
func earlierEnd(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

// ownChain parses the first of certificates that permits the name. If none does, it returns the
// last one together with the error.
func ownChain(certificates []tls.Certificate, name string, verifyName func(string, *x509.Certificate) error) ([]*x509.Certificate, error) {
	var chain []*x509.Certificate
	refusal := errors.New("this node has no certificate")
	for _, certificate := range certificates {
		chain = nil
		for _, der := range certificate.Certificate {
			parsed, err := x509.ParseCertificate(der)
			if err != nil {
				return nil, err
			}
			chain = append(chain, parsed)
		}
		if chain == nil {
			return nil, errors.New("a certificate is empty")
		}
		refusal = verifyName(name, chain[0])
		if refusal == nil {
			break
		}
	}
	return chain, refusal
}

// verifyOwnChain checks the dates and the authority of this node's certificate.
func verifyOwnChain(chain []*x509.Certificate, config *tls.Config, verify chainVerifier) CertificateStatus {
	leaf, now := chain[0], config.Time()
	verified, err := verify(chain, config, now)
	status := CertificateStatus{NotBefore: leaf.NotBefore, NotAfter: leaf.NotAfter, AuthorityNotAfter: authorityNotAfter(verified)}
	switch {
	case err == nil:
		return status
	case now.After(leaf.NotAfter):
		status.Problem = fmt.Errorf("the certificate of this node expired at %s, and the clock says %s",
			formatDate(leaf.NotAfter), formatDate(now))
		return status
	case now.Before(leaf.NotBefore):
		status.Problem = fmt.Errorf("the certificate of this node is not valid before %s, and the clock says %s",
			formatDate(leaf.NotBefore), formatDate(now))
		return status
	}
	// Package x509 reports an expired authority as an unknown one, so look at an earlier date.
	verified, _ = verify(chain, config, leaf.NotBefore.Add(clockSlack))
	status.AuthorityNotAfter = authorityNotAfter(verified)
	if verified != nil && now.After(status.AuthorityNotAfter) {
		status.Problem = fmt.Errorf("the certificate of the authority expired at %s", formatDate(status.AuthorityNotAfter))
	} else {
		status.Problem = fmt.Errorf("the authorities that this node trusts do not accept its certificate: %w", err)
	}
	return status
}

// A chainVerifier returns the chains from a certificate of this node to its authorities.
type chainVerifier func(chain []*x509.Certificate, config *tls.Config, at time.Time) ([][]*x509.Certificate, error)

// hasSameAuthorities reports whether a node trusts the same authorities when it accepts and when it
// dials. If it does not, it cannot know which ones its peers trust.
func hasSameAuthorities(config *tls.Config) bool {
	return authorities(config, x509.ExtKeyUsageServerAuth).Equal(authorities(config, x509.ExtKeyUsageClientAuth))
}

// verifyForAccepting verifies a certificate that is only for accepting.
func verifyForAccepting(chain []*x509.Certificate, config *tls.Config, at time.Time) ([][]*x509.Certificate, error) {
	if hasSameAuthorities(config) {
		return verifyChain(chain, config, x509.ExtKeyUsageServerAuth, at)
	}
	return verifyBothUsages(chain, config, at)
}

// verifyForDialling verifies a certificate that is only for dialling. If the peers may trust other
// authorities than this node, only the dates of the certificate can fail the check.
func verifyForDialling(chain []*x509.Certificate, config *tls.Config, at time.Time) ([][]*x509.Certificate, error) {
	verified, err := verifyChain(chain, config, x509.ExtKeyUsageClientAuth, at)
	isWithinDates := !at.Before(chain[0].NotBefore) && !at.After(chain[0].NotAfter)
	if isWithinDates && !hasSameAuthorities(config) {
		return verified, nil
	}
	return verified, err
}

// verifyBothUsages verifies a certificate for accepting and for dialling. If the node trusts other
// authorities for the one than for the other, its own certificate needs to pass only one check.
func verifyBothUsages(chain []*x509.Certificate, config *tls.Config, at time.Time) ([][]*x509.Certificate, error) {
	const server, client = x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth
	sameAuthorities := hasSameAuthorities(config)
	verified, err := verifyChain(chain, config, server, at)
	if err == nil && !sameAuthorities {
		return verified, nil
	}
	if err != nil && sameAuthorities {
		return nil, err
	}
	return verifyChain(chain, config, client, at)
}

// authorityNotAfter returns until when at least one of the chains has only valid authorities.
func authorityNotAfter(chains [][]*x509.Certificate) (latest time.Time) {
	for _, chain := range chains {
		end := chain[len(chain)-1].NotAfter
		for _, authority := range chain[1:] {
			if authority.NotAfter.Before(end) {
				end = authority.NotAfter
			}
		}
		if end.After(latest) {
			latest = end
		}
	}
	return latest
}

func formatDate(t time.Time) string { return t.UTC().Format(time.RFC3339) }
