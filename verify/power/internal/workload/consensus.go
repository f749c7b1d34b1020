package workload

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"strconv"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

// A proposeFunc returns the result of a command, after a group has committed it.
type proposeFunc func(ctx context.Context, command []byte) ([]byte, error)

// A consensusDriver increments a counterMachine in each step.
type consensusDriver struct {
	start   func(dir string, opened *closers) (proposeFunc, error)
	propose proposeFunc
}

var (
	readCommand      = []byte("read")
	incrementCommand = value(1)
)

func (d *consensusDriver) open(dir string, opened *closers) (err error) {
	d.propose, err = d.start(dir, opened)
	return err
}

func (d *consensusDriver) check(ctx context.Context, report Report) error {
	return d.proposeAndReport(ctx, readCommand, report)
}

func (d *consensusDriver) step(ctx context.Context, report Report) error {
	return d.proposeAndReport(ctx, incrementCommand, report)
}

func (d *consensusDriver) proposeAndReport(ctx context.Context, command []byte, report Report) error {
	result, err := d.propose(ctx, command)
	if err != nil {
		return err
	}
	count, err := strconv.Atoi(string(result))
	if err != nil {
		return err
	}
	report("increments", count)
	return nil
}

// A counterMachine answers each command with the number of increments.
type counterMachine struct{ count int }

func (m *counterMachine) Apply(commands []raft.Command) error {
	for i, command := range commands {
		if bytes.Equal(command.Data, incrementCommand) {
			m.count++
		} else if !bytes.Equal(command.Data, readCommand) {
			return fmt.Errorf("%w: the command after increment %d", ErrWrong, m.count)
		}
		commands[i].Result = []byte(strconv.Itoa(m.count))
	}
	return nil
}

func (m *counterMachine) Snapshot() (func(io.Writer) error, error) {
	count := m.count
	return func(w io.Writer) error {
		_, err := fmt.Fprint(w, count)
		return err
	}, nil
}

func (m *counterMachine) Restore(r io.Reader) error {
	_, err := fmt.Fscan(r, &m.count)
	return err
}

// startServer starts a cluster of one node, so that no peer can repair a loss.
func startServer(dir string, opened *closers) (proposeFunc, error) {
	node, err := server.Start(server.Config{
		Cluster:   "power",
		Name:      "a",
		Voters:    []string{"a"},
		Dir:       dir,
		Listen:    "127.0.0.1:0",
		Plaintext: true,
		Logger:    slog.New(slog.DiscardHandler),
		Raft:      raft.Config{StateMachine: new(counterMachine), SnapshotEntries: 8, KeepEntries: 2},
	})
	if err != nil {
		return nil, err
	}
	opened.add(node)
	return node.Propose, nil
}
