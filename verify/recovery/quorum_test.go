package recovery

import (
	"context"

	"github.com/parley-go/parley/quorum"
)

// A syncedStorage waits for the disk of its node before each write.
type syncedStorage struct {
	*quorum.Memory
	node *node
}

func (s syncedStorage) Put(key string, r quorum.Record) error {
	s.node.syncDisk()
	return s.Memory.Put(key, r)
}

func quorumConfig(n *node) quorum.Config {
	return quorum.Config{Transport: n.listen(), Ring: newRing(), Storage: syncedStorage{n.cell.records[n.name], n}, Logger: quiet}
}

func storePut(key keyFunc) program {
	return func(n *node) call {
		s := closeAtStop(n, must(quorum.Start(quorumConfig(n))))
		return func(ctx context.Context, number int) error {
			old, err := s.Get(ctx, key(number))
			if err != nil {
				return err
			}
			return errorOf(s.Put(ctx, key(number), order, old.Version))
		}
	}
}

func storeList(n *node) call {
	s := closeAtStop(n, must(quorum.Start(quorumConfig(n))))
	return func(ctx context.Context, _ int) error {
		_, _, err := s.List(ctx, quorum.Range{})
		return err
	}
}

func siblingsPut(key keyFunc) program {
	return func(n *node) call {
		s := closeAtStop(n, must(quorum.StartSiblings(quorumConfig(n))))
		return func(ctx context.Context, number int) error {
			_, seen, err := s.Get(ctx, key(number))
			if err != nil {
				return err
			}
			return s.Put(ctx, key(number), order, seen)
		}
	}
}
