package main

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/parley-go/parley/admin"
	"github.com/parley-go/parley/examples/internal/cli"
	"github.com/parley-go/parley/transport/tcp"
)

// tokenVariable is the environment variable from which the command parley also reads its token.
const tokenVariable = "PARLEY_TOKEN"

// parseAdminAddress returns host:port for the value of -admin. A port alone means loopback.
func parseAdminAddress(text string) (string, error) {
	if text = strings.TrimSpace(text); text == "" {
		return "", nil
	}
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		host, port = "", text
	}
	if _, err := strconv.ParseUint(port, 10, 16); err != nil {
		return "", errors.New("write a port from 0 to 65535, such as 7070, or host:port")
	}
	return net.JoinHostPort(cmp.Or(host, "127.0.0.1"), port), nil
}

// An adminServer serves the status page, the probes and the requests of the command parley.
// Without -admin it has a handler, but does not listen.
type adminServer struct {
	handler  *admin.Handler
	listener net.Listener // nil without -admin
	readOnly bool
	http     http.Server
}

// listenAdmin opens the port of -admin. Requests wait until start.
func (c serveConfig) listenAdmin(log *slog.Logger) (*adminServer, error) {
	authorize := admin.Token(os.Getenv(tokenVariable))
	if c.tokenFile != "" {
		token, err := cli.ReadSmallFile(c.tokenFile)
		if err != nil {
			return nil, fmt.Errorf("-token-file: %w", err)
		}
		if !utf8.Valid(token) || bytes.ContainsRune(token, 0) { // ASCII has zero bytes in UTF-16
			return nil, fmt.Errorf("-token-file: %s is not UTF-8", c.tokenFile)
		}
		if authorize = admin.Token(string(token)); authorize == nil {
			return nil, fmt.Errorf("-token-file: %s is empty", c.tokenFile)
		}
	}
	handler, err := admin.New(admin.Config{Node: c.name, Authorize: authorize, Logger: log, Timeout: max(5*time.Second, 3*c.raft.election)})
	if err != nil {
		return nil, err
	}
	a := &adminServer{handler: handler, readOnly: authorize == nil, http: http.Server{Handler: handler, ReadHeaderTimeout: 10 * time.Second}}
	if c.admin != "" {
		if a.listener, err = net.Listen("tcp", c.admin); err != nil {
			return nil, fmt.Errorf("-admin: %w", err)
		}
	}
	return a, nil
}

// start serves the parts of a node until close.
func (a *adminServer) start(n *node, t *tcp.Transport, log *slog.Logger) error {
	if a.listener == nil {
		return nil
	}
	if err := a.handler.Add(n.store.adminPart(), admin.Gossip("members", n.gossip), admin.Transport("tcp", t)); err != nil {
		return err
	}
	go func() {
		if err := a.http.Serve(a.listener); !errors.Is(err, http.ErrServerClosed) {
			log.Error("admin has stopped", "error", err)
		}
	}()
	log.Info("admin started", "url", "http://"+a.listener.Addr().String(), "read_only", a.readOnly)
	return nil
}

// close may be called more than once, and also before start.
func (a *adminServer) close() {
	_ = a.http.Close()
	if a.listener != nil {
		_ = a.listener.Close() // fails if Serve has closed it
	}
}

func (s *raftStore) adminPart() admin.Part { return admin.Raft("kv", s.node) }

func (s *quorumStore) adminPart() admin.Part {
	var backup io.WriterTo
	if s.data != nil {
		backup = s.data.storage
	}
	return admin.Quorum("kv", s.store, backup)
}
