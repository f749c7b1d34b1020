package main

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport/tcp"
)

// requestTimeout is how long a request waits for the other servers.
const requestTimeout = 10 * time.Second

// serve runs one server until ctx ends. It is also safe to kill the process at any time, because
// the disk has everything that the server has acknowledged.
func serve(ctx context.Context, dir, name, apiAddress string, voters []string) (err error) {
	config, err := loadKeys(dir, name)
	if err != nil {
		return err
	}
	transport, err := tcp.Listen(name, name, tcp.Config{TLS: config})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, transport.Close()) }()
	log, err := wal.Open(serverFile(dir, name, ".log"), wal.Config{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	state := &counter{}
	node, err := raft.Start(raft.Config{
		Transport: transport, Storage: log, StateMachine: state, CheckCommand: checkCommand, Voters: voters,
		Logger: slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelError})), // says why a node stops
	})
	if err != nil {
		return err
	}
	defer stopNode(node)
	return serveHTTP(ctx, apiAddress, &api{node: node, state: state})
}

// stopNode hands the leadership over, if there still is a majority, and closes the node.
func stopNode(node *raft.Node) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*raft.DefaultElection)
	defer cancel()
	_ = node.Shutdown(ctx) // the node is closed also after an error
}

// serveHTTP serves until ctx ends, and then answers the running requests.
func serveHTTP(ctx context.Context, address string, handler http.Handler) error {
	server := &http.Server{Addr: address, Handler: handler, ReadTimeout: requestTimeout}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()
	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.Background(), 2*requestTimeout)
	defer cancel()
	return server.Shutdown(ctx)
}
