package main

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"github.com/parley-go/parley/transport/tcp"
)

// nodeCertificate is the name in the one certificate that all nodes share. It is a client's certificate,
// because the nodes send no one-way messages.
const nodeCertificate = "node"

// verifyName lets a node take any address as its name, so a new node needs no new certificate.
// Each voter has a certificate with its own name, which must not contain a colon.
func verifyName(name string, leaf *x509.Certificate) error {
	want := name
	if strings.Contains(name, ":") {
		want = nodeCertificate
	}
	if !slices.Contains(leaf.DNSNames, want) {
		return fmt.Errorf("%s needs a certificate for %q, but has one for %q", name, want, leaf.DNSNames)
	}
	return nil
}

// listen returns the transport of a node. The node's name is its address, so the nodes need no discovery.
func listen(address, certificates string, voters map[string]string) (*tcp.Transport, error) {
	host, port, err := net.SplitHostPort(address)
	if err != nil || host == "" || net.ParseIP(host).IsUnspecified() || port == "0" {
		return nil, fmt.Errorf("-listen is %q: must be the host and port at which other nodes reach this one", address)
	}
	credentials, err := tcp.LoadTLS(certificates, slog.Default())
	if err != nil {
		return nil, fmt.Errorf("-certificates: %w", err)
	}
	return tcp.Listen(address, address, tcp.Config{
		Cluster:    clusterName,
		TLS:        credentials,
		VerifyName: verifyName,
		Resolve:    func(name string) (string, error) { return cmp.Or(voters[name], name), nil },
		Logger:     slog.Default(),
	})
}

// parseVoters returns the addresses of a list such as a=host-a:7946,b=host-b:7946 by name.
func parseVoters(list string) (map[string]string, error) {
	voters := map[string]string{}
	for entry := range strings.SplitSeq(list, ",") {
		name, address, _ := strings.Cut(strings.TrimSpace(entry), "=")
		if _, _, err := net.SplitHostPort(address); err != nil || name == "" {
			return nil, fmt.Errorf("-leases has the entry %q: must be name=host:port", entry)
		}
		voters[name] = address
	}
	return voters, nil
}
