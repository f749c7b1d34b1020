package verify

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// This file has the code of docs/raft-operations.md.

func startNode(dir string, config raft.Config) (*raft.Node, *wal.Log, error) {
	log, err := wal.Open(dir, wal.Config{})
	if err != nil {
		return nil, nil, err
	}
	config.Storage = log
	node, err := raft.Start(config)
	if err != nil {
		return nil, nil, errors.Join(err, log.Close())
	}
	return node, log, nil
}

func stopNode(ctx context.Context, node *raft.Node, log *wal.Log) error {
	return errors.Join(node.Shutdown(ctx), log.Close())
}

func addLearner(ctx context.Context, node *raft.Node, name string) error {
	if err := node.Barrier(ctx); err != nil { // to read the latest membership
		return err
	}
	m := node.Status().Membership
	m.Learners = append(m.Learners, name)
	return node.Reconfigure(ctx, m)
}

func becomeVoter(ctx context.Context, node *raft.Node) error {
	if err := errors.Join(node.Ready(ctx), node.Barrier(ctx)); err != nil {
		return err
	}
	status := node.Status()
	m := status.Membership
	m.Learners = slices.DeleteFunc(m.Learners, func(l string) bool { return l == status.Node })
	m.Voters = append(m.Voters, status.Node)
	return node.Reconfigure(ctx, m)
}

func removeVoter(ctx context.Context, node *raft.Node, name string) error {
	if err := node.Barrier(ctx); err != nil {
		return err
	}
	m := node.Status().Membership
	if !m.IsVoter(name) {
		return fmt.Errorf("%q is not among the voters %q", name, m.Voters)
	}
	m.Voters = slices.DeleteFunc(m.Voters, func(v string) bool { return v == name })
	return node.Reconfigure(ctx, m)
}

func writeBackup(ctx context.Context, node *raft.Node, path string) error {
	if err := node.Barrier(ctx); err != nil { // to include all acknowledged commands
		return err
	}
	f, err := os.Create(path + ".tmp")
	if err != nil {
		return err
	}
	if err := errors.Join(node.Backup(ctx, f), f.Sync(), f.Close()); err != nil {
		return err
	}
	return os.Rename(f.Name(), path)
}

func recoverNode(dir, name string) (last uint64, err error) {
	log, err := wal.Open(dir, wal.Config{})
	if err != nil {
		return 0, err
	}
	last, err = raft.Recover(log, raft.Membership{Voters: []string{name}})
	return last, errors.Join(err, log.Close())
}

func replicaLag(primary *raft.Node) map[string]uint64 {
	status, lag := primary.Status(), map[string]uint64{}
	for _, replica := range status.Peers {
		lag[replica.Node] = status.Commit - min(replica.Match, status.Commit)
	}
	return lag
}

func promoteReplica(ctx context.Context, primary *raft.Node, name string) error {
	m := primary.Status().Membership
	i := slices.Index(m.Learners, name)
	if i < 0 {
		return fmt.Errorf("%q is not among the replicas %q", name, m.Learners)
	}
	m.Voters[0], m.Learners[i] = name, m.Voters[0]
	return primary.Reconfigure(ctx, m)
}
