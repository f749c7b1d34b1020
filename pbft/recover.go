package pbft

import (
	"fmt"

	"github.com/parley-go/parley/internal/rng"
	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

// load restores the snapshot, applies the saved decisions, and makes the core.
func (n *Node) load() error {
	state, err := n.config.Storage.Load()
	if err != nil {
		return err
	}
	if err := n.identify(state); err != nil {
		return err
	}
	var last core.Position
	if state.Snapshot.Index != 0 {
		if last, err = n.restore(); err != nil {
			return err
		}
	}
	records, err := n.log.read(state, last.Number)
	if err != nil {
		return err
	}
	checkpoint := n.lastCheckpointIn(records)
	var votes []*core.Message
	for _, r := range records {
		if r.Kind != core.Decision {
			votes = append(votes, r.Message)
			continue
		}
		if err := n.apply(r.Message); err != nil {
			return err
		}
		last = core.Position{Number: r.Number, Author: r.Batch.Author, Certificate: r.Certificate}
		if r.Number == checkpoint {
			if err := n.startCheckpoint(last, r.index); err != nil {
				return err
			}
		}
	}
	config := core.Config{Members: len(n.signer.names), Self: n.self, Timeout: ticksPerTimeout}
	copy(config.Nonce[:], rng.Text())
	n.core = core.New(config, &n.pool, last, votes)
	return nil
}

func (n *Node) identify(state raft.State) error {
	want := raft.Identity{
		Group: fmt.Sprintf("%s/%x", n.signer.service, n.signer.id[:16]),
		Node:  n.signer.names[n.self], Disk: rng.Uint64() | 1,
	}
	offered := want
	if len(state.Entries) > 0 || state.Snapshot.Index != 0 {
		offered = raft.Identity{} // data without an identity is not ours, and must not be marked
	}
	have, err := n.config.Storage.Identify(offered)
	if err == nil && (have.Group != want.Group || have.Node != want.Node) {
		return fmt.Errorf("%w: Config.Storage is that of node %q of %q: must be empty or that of %q of %q (the suffix is a hash of the members)",
			ErrInvalid, have.Node, have.Group, want.Node, want.Group)
	}
	return err
}

// lastCheckpointIn returns the last of the batches after which a checkpoint is due, or 0.
func (n *Node) lastCheckpointIn(records []savedRecord) (number uint64) {
	total := n.totals.bytes
	for _, r := range records {
		if r.Kind == core.Decision {
			if total += uint64(len(r.Batch.Data)); n.checkpointIsDue(r.Message, total) {
				number = r.Number
			}
		}
	}
	return number
}

// restore replaces the state with the newest snapshot of the storage.
func (n *Node) restore() (core.Position, error) {
	n.watch.begin("StateMachine.Restore")
	defer n.watch.end()
	s, err := openSnapshot(n.config.Storage)
	if err != nil {
		return core.Position{}, err
	}
	defer s.close()
	own, state, err := s.contents()
	if err == nil {
		err = restoreMachine(n.config.StateMachine, state)
	}
	if err != nil {
		return core.Position{}, fmt.Errorf("restoring checkpoint %d: %w", s.number, err)
	}
	n.totals = own.totals
	n.period = period{end: s.number, version: own.version}
	n.startup.restored = s.number
	n.archive.reset(s.manifest)
	n.archive.addVote(n.vote(s.statement()))
	n.pool.finish(s.number, own.sessions)
	return core.Position{Number: s.number, Author: own.author, Certificate: s.decision}, nil
}
