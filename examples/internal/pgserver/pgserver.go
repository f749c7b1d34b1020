// Package pgserver starts a private PostgreSQL for a demo or for tests.
package pgserver

import (
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/parley-go/parley/examples/internal/process"
)

// ErrNotInstalled means that Ensure has found neither a URL nor the programs of a server.
var ErrNotInstalled = errors.New(`PostgreSQL was not found: run "sudo apt-get install postgresql" or "brew install postgresql@17", or set PARLEY_POSTGRES to a server's URL`)

// postgresOutsidePath lists where installers put the server without adding it to PATH.
var postgresOutsidePath = []string{
	"/usr/lib/postgresql/*/bin/postgres",
	"/usr/pgsql-*/bin/postgres",
	"/opt/homebrew/opt/postgresql*/bin/postgres",
	"/usr/local/opt/postgresql*/bin/postgres",
	"C:/Program Files/PostgreSQL/*/bin/postgres.exe",
}

// findPostgres returns the directory of the server's programs.
func findPostgres(patterns []string) (string, error) {
	candidates := []string{"postgres"}
	for _, pattern := range patterns {
		found, err := filepath.Glob(pattern)
		if err != nil {
			return "", err
		}
		slices.Reverse(found) // the newest version comes first
		candidates = append(candidates, found...)
	}
	for _, candidate := range candidates {
		if path, err := exec.LookPath(candidate); err == nil {
			path, err = filepath.EvalSymlinks(path)
			return filepath.Dir(path), err
		}
	}
	return "", ErrNotInstalled
}

// Ensure starts a private server and sets PARLEY_POSTGRES, unless that is set already.
func Ensure() (stop func() error, err error) {
	if os.Getenv("PARLEY_POSTGRES") != "" {
		return func() error { return nil }, nil
	}
	var s privateServer
	s.programs, err = findPostgres(postgresOutsidePath)
	if err != nil {
		return nil, err
	}
	s.dir, s.owner, err = makeServerDirectory()
	if err != nil {
		return nil, err
	}
	if err := s.start(); err != nil {
		_ = s.stop() // fails if the server does not run
		return nil, err
	}
	return s.stop, nil
}

// A privateServer keeps its data in a temporary directory, and has a random password.
type privateServer struct {
	programs, dir string
	owner         *syscall.SysProcAttr
}

func (s *privateServer) start() error {
	password := rand.Text()
	// The directory keeps other users out.
	if err := os.WriteFile(filepath.Join(s.dir, "password"), []byte(password), 0o644); err != nil {
		return err
	}
	if err := os.Chmod(filepath.Join(s.dir, "password"), 0o644); err != nil { // with any umask
		return err
	}
	err := s.run("initdb", "--no-sync", "--no-locale", "--encoding=UTF8", "--auth=password", "--username=parley", "--pwfile=password")
	if err != nil {
		return err
	}
	addresses, err := process.FreeAddresses(1)
	if err != nil {
		return err
	}
	host, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return err
	}
	options := fmt.Sprintf("-h %s -p %s -c unix_socket_directories= -c fsync=off -c max_connections=300", host, port)
	if err := s.run("pg_ctl", "start", "--wait", "-o", options); err != nil {
		return err
	}
	return os.Setenv("PARLEY_POSTGRES", fmt.Sprintf("postgres://parley:%s@%s/postgres?sslmode=disable", password, addresses[0]))
}

func (s *privateServer) stop() error {
	err := s.run("pg_ctl", "stop", "--mode=immediate")
	return errors.Join(err, os.RemoveAll(s.dir))
}

// run writes the program's output to a file, because the server would keep a pipe open.
func (s *privateServer) run(program string, args ...string) error {
	log, err := os.CreateTemp(s.dir, "log")
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(filepath.Join(s.programs, program), append(args, "-D", "data")...)
	cmd.Dir = s.dir
	cmd.SysProcAttr = s.owner
	cmd.Stdout = log
	cmd.Stderr = log
	if err := cmd.Run(); err != nil {
		output, _ := os.ReadFile(log.Name())
		return fmt.Errorf("%s: %w\n%s", program, err, output)
	}
	return nil
}
