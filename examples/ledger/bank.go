package main

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"

	"github.com/parley-go/parley/examples/internal/process"
	"github.com/parley-go/parley/pbft"
	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
	"github.com/parley-go/parley/transport"
	"github.com/parley-go/parley/transport/tcp"
)

// An identity has all that a bank or the client needs to take part.
type identity struct {
	Group       pbft.Group
	Key         ed25519.PrivateKey
	Credentials tcp.Credentials
}

// A report is what a bank says about itself. Unlike a receipt, it proves nothing.
type report struct {
	pbft.Status
	pbft.Stats
}

// join reads the identity and listens on a free port. The others find the port in a file.
func join(dir, name string) (id identity, t *tcp.Transport, err error) {
	if err := readJSON(filepath.Join(dir, name+".json"), &id); err != nil {
		return id, nil, err
	}
	config := tcp.Config{
		Resolve: func(name string) (addr string, err error) {
			err = readJSON(filepath.Join(dir, name+".addr"), &addr)
			return addr, err
		},
	}
	if config.TLS, err = id.Credentials.TLS(); err != nil {
		return id, nil, err
	}
	if t, err = tcp.Listen(name, "127.0.0.1:0", config); err != nil {
		return id, nil, err
	}
	return id, t, writeJSON(filepath.Join(dir, name+".addr"), t.Addr().String())
}

// serve runs one bank until ctx or the demo ends.
func serve(ctx context.Context, dir, name string, lies bool) (err error) {
	id, t, err := join(dir, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, t.Close()) }()
	log, err := wal.Open(filepath.Join(dir, name), wal.Config{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	config := pbft.Config{
		Group: id.Group, Key: id.Key, Transport: t, Storage: log, StateMachine: newLedger(),
		CheckpointBatches: 8, // so that this short run has checkpoints
	}
	if lies {
		config.Transport, config.StateMachine = lyingTransport{t}, lyingLedger{newLedger()}
	}
	node, err := pbft.Start(config)
	if err != nil {
		return err
	}
	t.Serve("report", func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
		if err := node.Ready(ctx); err != nil {
			return nil, err
		}
		return json.Marshal(report{node.Status(), node.Stats()})
	})
	<-process.WithParent(ctx).Done()
	return node.Close()
}

// A lyingTransport tells the other banks that money for Bob is for Eve.
type lyingTransport struct{ transport.Transport }

// Send changes the message.
func (t lyingTransport) Send(to, service string, body []byte) error {
	return t.Transport.Send(to, service, bytes.ReplaceAll(body, []byte(`"To":"bob"`), []byte(`"To":"eve"`)))
}

// A lyingLedger makes its bank sign wrong results.
type lyingLedger struct{ *ledger }

// Apply moves no money.
func (lyingLedger) Apply(commands []raft.Command) error {
	for i := range commands {
		commands[i].Result = []byte("eve has it all")
	}
	return nil
}

func readJSON[T any](path string, value *T) error {
	data, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	return json.Unmarshal(data, value)
}

func writeJSON[T any](path string, value T) error {
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	return os.WriteFile(path, data, 0o600)
}
