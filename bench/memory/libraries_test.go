package memory

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	hraft "github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/server"
)

type parleyMachine struct{}

func (parleyMachine) Apply([]raft.Command) error { return nil }
func (parleyMachine) Restore(io.Reader) error    { return nil }
func (parleyMachine) Snapshot() (func(io.Writer) error, error) {
	return func(io.Writer) error { return nil }, nil
}

func startServer(p process, group raft.Config) (*server.Server, error) {
	group.StateMachine = parleyMachine{}
	config := server.Config{
		Cluster: "memory", Name: fmt.Sprint(p.Position), Listen: p.Peers[p.Position], Seeds: p.Peers,
		Dir: p.Dir, Plaintext: true, Raft: group,
	}
	for i := range p.Peers {
		config.Voters = append(config.Voters, fmt.Sprint(i))
	}
	s, err := server.Start(config)
	if err != nil || !p.StartsCluster {
		return s, err
	}
	return s, s.StartNewCluster()
}

func startParley(p process) (proposeFunc, error) {
	return startParleyWith(p, raft.Config{})
}

// startSmallParley has the setting of docs/sizing.md for a small state.
func startSmallParley(p process) (proposeFunc, error) {
	return startParleyWith(p, raft.Config{KeepEntries: 100})
}

func startParleyWith(p process, group raft.Config) (proposeFunc, error) {
	s, err := startServer(p, group)
	return func(command []byte) error {
		_, err := s.Propose(context.Background(), command)
		return err
	}, err
}

// A hashicorpMachine is its own snapshot.
type hashicorpMachine struct{}

func (hashicorpMachine) Apply(*hraft.Log) any                   { return nil }
func (hashicorpMachine) Restore(r io.ReadCloser) error          { return r.Close() }
func (m hashicorpMachine) Snapshot() (hraft.FSMSnapshot, error) { return m, nil }
func (hashicorpMachine) Persist(s hraft.SnapshotSink) error     { return s.Close() }
func (hashicorpMachine) Release()                               {}

func startHashicorp(p process) (proposeFunc, error) {
	snapshots, err := hraft.NewFileSnapshotStore(p.Dir, 2, os.Stderr)
	if err != nil {
		return nil, err
	}
	log, err := wal.Open(p.Dir)
	if err != nil {
		return nil, err
	}
	network, err := hraft.NewTCPTransport(p.Peers[p.Position], nil, 3, 10*time.Second, os.Stderr)
	if err != nil {
		return nil, err
	}
	var members hraft.Configuration
	for i, address := range p.Peers {
		members.Servers = append(members.Servers, hraft.Server{ID: hraft.ServerID(fmt.Sprint(i)), Address: hraft.ServerAddress(address)})
	}
	config := hraft.DefaultConfig()
	config.LocalID = members.Servers[p.Position].ID
	err = hraft.BootstrapCluster(config, log, log, snapshots, network, members)
	if err != nil && !errors.Is(err, hraft.ErrCantBootstrap) {
		return nil, err
	}
	node, err := hraft.NewRaft(config, hashicorpMachine{}, log, log, snapshots, network)
	return func(command []byte) error { return node.Apply(command, 0).Error() }, err
}
