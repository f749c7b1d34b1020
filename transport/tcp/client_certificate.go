package tcp

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// errNotAsked means that a handshake ended before it asked for the client certificate.
var errNotAsked = errors.New("GetClientCertificate was not called")

// clientCertificate returns the result of config.GetClientCertificate. Only package tls can make a
// complete argument for that function, because its context is not exported. So clientCertificate
// begins a handshake over a pipe, which uses none of the node's keys and none of its other callbacks.
func clientCertificate(config *tls.Config, timeout time.Duration) (*tls.Certificate, error) {
	serverCertificate, err := temporaryCertificate()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNotAsked, err)
	}
	clientEnd, serverEnd := net.Pipe()
	server := tls.Server(serverEnd, requireTLS13(&tls.Config{
		Certificates: []tls.Certificate{serverCertificate},
		ClientAuth:   tls.RequireAndVerifyClientCert,
		ClientCAs:    authorities(config, x509.ExtKeyUsageClientAuth),
	}))
	var serving sync.WaitGroup
	defer serving.Wait()
	defer clientEnd.Close()
	serving.Go(func() {
		_ = server.Handshake() // fails, because the client stops
		_ = serverEnd.Close()
	})

	var certificate *tls.Certificate
	err = errNotAsked
	client := tls.Client(clientEnd, requireTLS13(&tls.Config{
		InsecureSkipVerify: true, // the other end is the server above
		GetClientCertificate: func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			certificate, err = config.GetClientCertificate(request)
			return nil, errors.New("the rest of the handshake is not needed")
		},
	}))
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_ = client.HandshakeContext(ctx) // always fails; err has the result
	if err == nil && (certificate == nil || len(certificate.Certificate) == 0) {
		return nil, errors.New("this node has no certificate for dialling")
	}
	return certificate, err
}

// temporaryCertificate returns a self-signed certificate with a new key.
func temporaryCertificate() (tls.Certificate, error) {
	public, private, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		return tls.Certificate{}, err
	}
	template := new(x509.Certificate)
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private}, err
}
