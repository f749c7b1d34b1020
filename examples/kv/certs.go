package main

import (
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/parley-go/parley/transport/tcp"
)

// The files that a node needs for TLS.
const (
	authorityFile   = "authority.crt"
	certificateFile = "node.crt"
	keyFile         = "node.key"
)

// certify creates the certificates of all nodes of a cluster.
func certify(args []string, stdout, stderr io.Writer) error {
	flags := flag.NewFlagSet("certify", flag.ContinueOnError)
	dir := flags.String("dir", "", "`folder` for the certificates; certify creates it if necessary")
	flags.Usage = func() {
		fmt.Fprint(flags.Output(), "kv certify -dir FOLDER NAME... creates a folder FOLDER/NAME for each node, for kv serve -certs.\n"+
			"To add a node later, use the same FOLDER. Keep FOLDER/authority.key secret: anyone with it can impersonate any node.\n")
		flags.PrintDefaults()
	}
	if err := parseFlags(flags, args, stderr); err != nil {
		return err
	}
	if *dir == "" || flags.NArg() == 0 {
		return usageError{errors.New("certify needs -dir FOLDER, and after it the names of the nodes")}
	}
	names, err := parseNames(strings.ReplaceAll(strings.Join(flags.Args(), ","), ",,", ",")) // also "a, b" without quotes
	if err != nil {
		return usageError{err}
	}
	if err := createCertificates(*dir, names); err != nil {
		return err
	}
	_, err = fmt.Fprintf(stdout, "%s contains certificates for %s. They are valid for one year.\n", *dir, strings.Join(names, ", "))
	return err
}

// createCertificates creates a folder with a certificate for each node. It does not
// overwrite files.
func createCertificates(dir string, nodes []string) error {
	authority, err := openAuthority(dir)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if !filepath.IsLocal(node) || filepath.Base(node) != node {
			return fmt.Errorf("node name %q cannot be the name of a folder", node)
		}
		c, err := authority.Issue(node)
		if err != nil {
			return fmt.Errorf("certificate of node %q: %w", node, err)
		}
		folder := filepath.Join(dir, node)
		if err := os.MkdirAll(folder, 0o700); err != nil {
			return err
		}
		if err := errors.Join(
			writeNewFile(filepath.Join(folder, authorityFile), c.Authority),
			writeNewFile(filepath.Join(folder, certificateFile), c.Certificate),
			writeNewFile(filepath.Join(folder, keyFile), c.Key),
		); err != nil {
			return err
		}
	}
	return nil
}

// openAuthority returns the authority that is saved in dir. It creates one if there is none.
func openAuthority(dir string) (*tcp.Authority, error) {
	certificatePath, keyPath := filepath.Join(dir, authorityFile), filepath.Join(dir, "authority.key")
	if certificate, err := os.ReadFile(certificatePath); err == nil {
		key, err := os.ReadFile(keyPath)
		if err != nil {
			return nil, err
		}
		return tcp.ParseAuthority(certificate, key)
	}
	authority, err := tcp.NewAuthority()
	if err != nil {
		return nil, err
	}
	certificate, key, err := authority.PEM()
	if err != nil {
		return nil, err
	}
	return authority, errors.Join(os.MkdirAll(dir, 0o700), writeNewFile(keyPath, key), writeNewFile(certificatePath, certificate))
}

// writeNewFile writes a file that only its owner can read. It fails if the file exists.
func writeNewFile(path string, content []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// loadTLS reads the files that createCertificates has written for one node.
func loadTLS(dir string) (*tls.Config, error) {
	var c tcp.Credentials
	for _, f := range []struct {
		name    string
		content *[]byte
	}{{authorityFile, &c.Authority}, {certificateFile, &c.Certificate}, {keyFile, &c.Key}} {
		var err error
		*f.content, err = os.ReadFile(filepath.Join(dir, f.name))
		if errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("%w (kv certify creates this file)", err)
		}
		if err != nil {
			return nil, err
		}
	}
	return c.TLS()
}
