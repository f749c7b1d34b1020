package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/transport/tcp"
)

// The files that a node needs for TLS.
const (
	authorityFile   = "authority.crt"
	certificateFile = "node.crt"
	keyFile         = "node.key"
)

const certifyHelp = `kv certify -dir FOLDER NAME... creates a folder FOLDER/NAME for each node, for kv serve -certs.
To add a node later, use the same FOLDER. Keep FOLDER/authority.key secret: anyone with it can impersonate any node.`

// certify creates the certificates of all nodes of a cluster.
func certify(args []string, stdout, stderr io.Writer) error {
	flags := cli.NewFlags("kv certify", certifyHelp, stderr)
	dir := flags.String("dir", "", "`folder` for the certificates; certify creates it if necessary")
	arguments, err := cli.Parse(flags, args)
	if err != nil {
		return err
	}
	if *dir == "" || len(arguments) == 0 {
		return cli.Usagef("certify needs -dir FOLDER and the names of the nodes")
	}
	names, err := parseNames(strings.Join(arguments, ","))
	if err != nil {
		return cli.Usagef("%w", err)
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
	for _, node := range nodes {
		if !filepath.IsLocal(node) || filepath.Base(node) != node {
			return fmt.Errorf("node name %q cannot be the name of a folder", node)
		}
	}
	authority, err := openAuthority(dir)
	if err != nil {
		return err
	}
	for _, node := range nodes {
		if err := createCertificate(authority, node, filepath.Join(dir, node)); err != nil {
			return fmt.Errorf("certificate of node %q: %w", node, err)
		}
	}
	return nil
}

func createCertificate(authority *tcp.Authority, node, folder string) error {
	c, err := authority.Issue(node)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return err
	}
	if err := writeNewFile(filepath.Join(folder, authorityFile), c.Authority); err != nil {
		return err
	}
	if err := writeNewFile(filepath.Join(folder, certificateFile), c.Certificate); err != nil {
		return err
	}
	return writeNewFile(filepath.Join(folder, keyFile), c.Key)
}

// openAuthority returns the authority that is saved in dir. It creates one if there is none.
func openAuthority(dir string) (*tcp.Authority, error) {
	certificatePath, keyPath := filepath.Join(dir, authorityFile), filepath.Join(dir, "authority.key")
	if certificate, err := cli.ReadSmallFile(certificatePath); err == nil {
		key, err := cli.ReadSmallFile(keyPath)
		if err != nil {
			return nil, err
		}
		return tcp.ParseAuthority(certificate, key)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	authority, err := tcp.NewAuthority()
	if err != nil {
		return nil, err
	}
	certificate, key, err := authority.PEM()
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := writeNewFile(keyPath, key); err != nil {
		return nil, err
	}
	return authority, writeNewFile(certificatePath, certificate)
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

// loadTLS reads the files that createCertificates has written for one node. They can be
// replaced while the node runs.
func loadTLS(dir string, log *slog.Logger) (*tls.Config, error) {
	config, err := tcp.LoadTLS(dir, log)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w (kv certify creates them in FOLDER/NAME)", err)
	}
	return config, err
}
