package servertest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"os"
	"path/filepath"
	"testing"
	"time"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// An authority writes the certificates of the nodes to the real disk. Unlike tcp.Authority, it can
// issue certificates that are old and end soon.
type authority struct {
	t           *testing.T
	dir         string
	key         *ecdsa.PrivateKey // of the authority and of all nodes, which saves time
	certificate *x509.Certificate
}

func newAuthority(t *testing.T, dir string) *authority {
	a := &authority{t: t, dir: dir}
	var err error
	a.key, err = ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	a.check(err)
	template := newTemplate("authority", 10*year)
	template.IsCA, template.BasicConstraintsValid, template.KeyUsage = true, true, x509.KeyUsageCertSign
	a.certificate, err = x509.ParseCertificate(a.sign(template, template))
	a.check(err)
	return a
}

// issue gives a node a certificate that ends after life.
func (a *authority) issue(node string, life time.Duration) {
	template := newTemplate(node, life)
	template.DNSNames = []string{node}
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	key, err := x509.MarshalPKCS8PrivateKey(a.key)
	a.check(err)

	dir := filepath.Join(a.dir, node)
	a.check(os.MkdirAll(dir, 0o700))
	a.write(filepath.Join(dir, "authority.crt"), "CERTIFICATE", a.certificate.Raw)
	a.write(filepath.Join(dir, "node.crt"), "CERTIFICATE", a.sign(template, a.certificate))
	a.write(filepath.Join(dir, "node.key"), "PRIVATE KEY", key)
}

func newTemplate(name string, life time.Duration) *x509.Certificate {
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now().Add(-30 * day), NotAfter: time.Now().Add(life)}
}

func (a *authority) sign(template, parent *x509.Certificate) []byte {
	der, err := x509.CreateCertificate(rand.Reader, template, parent, a.key.Public(), a.key)
	a.check(err)
	return der
}

func (a *authority) write(file, kind string, der []byte) {
	a.check(os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600))
}

func (a *authority) check(err error) {
	if err != nil {
		a.t.Fatalf("servertest: making certificates: %v", err)
	}
}
