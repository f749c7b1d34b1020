package main

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/transport/tcp"
)

// authorityFile has the certificate and the key that sign the keys of the servers. No server needs
// it. Anyone with it can impersonate any server.
const authorityFile = "authority.pem"

// serverFile returns the path of a file that is named after a server.
func serverFile(dir, name, extension string) string {
	if runtime.GOOS == "windows" { // which forbids colons in file names
		name = strings.ReplaceAll(name, ":", "_")
	}
	return filepath.Join(dir, name+extension)
}

// createKeys writes a file for each server, with its certificate and its private key.
func createKeys(dir string, names []string, out io.Writer) error {
	authority, err := openAuthority(dir, names)
	if err != nil {
		return err
	}
	for _, name := range names {
		keys, err := authority.Issue(name)
		if err != nil {
			return err
		}
		content, err := json.Marshal(keys)
		if err != nil {
			return err
		}
		path := serverFile(dir, name, ".keys")
		if err := os.WriteFile(path, content, 0o600); err != nil {
			return err
		}
		fmt.Fprintf(out, "Copy %s to the server %s.\n", path, name)
	}
	fmt.Fprintf(out, "Keep %s secret. You need it for the keys of further servers.\n", filepath.Join(dir, authorityFile))
	return nil
}

// openAuthority returns the authority that is saved in dir, so that the servers accept one that is
// added later. It creates one for a new group.
func openAuthority(dir string, names []string) (*tcp.Authority, error) {
	path := filepath.Join(dir, authorityFile)
	saved, err := cli.ReadSmallFile(path)
	if err == nil {
		return tcp.ParseAuthority(saved, saved)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	if err := checkNoOtherKeys(dir, names); err != nil {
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
	return authority, os.WriteFile(path, slices.Concat(certificate, key), 0o600)
}

// checkNoOtherKeys returns an error if dir has the keys of a server that is not in names.
func checkNoOtherKeys(dir string, names []string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, file := range files {
		if strings.HasPrefix(file.Name(), "._") { // macOS adds such files
			continue
		}
		path := filepath.Join(dir, file.Name())
		replaced := slices.ContainsFunc(names, func(name string) bool { return serverFile(dir, name, ".keys") == path })
		if filepath.Ext(path) == ".keys" && !replaced {
			return fmt.Errorf("%s exists, but %s does not, so that server would refuse the new keys: "+
				"name all servers to replace their keys, or use another -dir for another group", path, authorityFile)
		}
	}
	return nil
}

// loadKeys reads the file that createKeys has written for a server.
func loadKeys(dir, name string) (*tls.Config, error) {
	path := serverFile(dir, name, ".keys")
	content, err := cli.ReadSmallFile(path)
	if err != nil {
		return nil, fmt.Errorf("%w (counter keys %s creates this file)", err, name)
	}
	var keys tcp.Credentials
	if err := json.Unmarshal(content, &keys); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return keys.TLS()
}
