// Package durable tests Raft nodes whose state machine is a bbolt database.
package durable

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync/atomic"

	"go.etcd.io/bbolt"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/raft/wal"
)

// A machine is a raft.DurableStateMachine. A command is a key of 8 bytes and a value. Its result
// is the number of commands so far, which shows if one is lost or applied twice.
type machine struct {
	db                *bbolt.DB
	restores, applies atomic.Int64 // since the start
}

var _ raft.DurableStateMachine = (*machine)(nil)

// The sequence of the bucket values counts the commands, and that of results is the saved index.
func values(tx *bbolt.Tx) *bbolt.Bucket  { return tx.Bucket([]byte("values")) }
func results(tx *bbolt.Tx) *bbolt.Bucket { return tx.Bucket([]byte("results")) }

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func createBuckets(tx *bbolt.Tx) error {
	for _, name := range []string{"values", "results"} {
		if _, err := tx.CreateBucketIfNotExists([]byte(name)); err != nil {
			return err
		}
	}
	return nil
}

func (m *machine) Apply(commands []raft.Command) error {
	m.applies.Add(int64(len(commands)))
	return m.db.Update(func(tx *bbolt.Tx) error {
		for i := range commands {
			c := &commands[i]
			if saved := results(tx).Sequence(); c.Index <= saved {
				return fmt.Errorf("entry %d is applied again after entry %d", c.Index, saved)
			}
			count, err := values(tx).NextSequence()
			if c.Result = number(count); err == nil && c.InSession {
				err = results(tx).Put(number(c.Index), c.Result)
			}
			if err := errors.Join(err, values(tx).Put(c.Data[:8], c.Data[8:]), results(tx).SetSequence(c.Index)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (m *machine) Applied() (index uint64, err error) {
	err = m.db.View(func(tx *bbolt.Tx) error {
		index = results(tx).Sequence()
		return nil
	})
	return index, err
}

func (m *machine) Result(index uint64) (result []byte, err error) {
	err = m.db.View(func(tx *bbolt.Tx) error {
		if result = bytes.Clone(results(tx).Get(number(index))); result == nil {
			return fmt.Errorf("entry %d has no result", index)
		}
		return nil
	})
	return result, err
}

func (m *machine) Checkpoint(index uint64) error {
	return m.db.Update(func(tx *bbolt.Tx) error {
		cursor := results(tx).Cursor()
		for key, _ := cursor.First(); key != nil && binary.BigEndian.Uint64(key) <= index; key, _ = cursor.Seek(key) {
			if err := cursor.Delete(); err != nil {
				return err
			}
		}
		return results(tx).SetSequence(max(index, results(tx).Sequence()))
	})
}

// Snapshot writes the number of commands, and then each key with the length of its value and
// the value.
func (m *machine) Snapshot() (func(io.Writer) error, error) {
	tx, err := m.db.Begin(false)
	return func(w io.Writer) error {
		buffer := bufio.NewWriter(w) // keeps its first error
		_, _ = buffer.Write(number(values(tx).Sequence()))
		err := values(tx).ForEach(func(key, value []byte) error {
			_, _ = buffer.Write(key)
			_, _ = buffer.Write(number(uint64(len(value))))
			_, err := buffer.Write(value)
			return err
		})
		return errors.Join(err, buffer.Flush(), tx.Rollback())
	}, err
}

func (m *machine) Restore(r io.Reader) error {
	m.restores.Add(1)
	data, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	return m.db.Update(func(tx *bbolt.Tx) error {
		if err := errors.Join(tx.DeleteBucket([]byte("values")), tx.DeleteBucket([]byte("results")), createBuckets(tx)); err != nil {
			return err
		}
		for rest := data[8:]; len(rest) > 0; {
			end := 16 + binary.BigEndian.Uint64(rest[8:])
			if err := values(tx).Put(rest[:8], rest[16:end]); err != nil {
				return err
			}
			rest = rest[end:]
		}
		return values(tx).SetSequence(binary.BigEndian.Uint64(data))
	})
}

// A replica is a node with its log and its machine, both in one directory.
type replica struct {
	machine
	log  *wal.Log
	node *raft.Node
}

func startReplica(dir string, config raft.Config) (r *replica, err error) {
	r = &replica{}
	if r.log, err = wal.Open(dir, wal.Config{SegmentSize: 4 << 20, DisableSnapshotCheck: true}); err != nil {
		return nil, err
	}
	// With a small mapping, Apply would wait for the end of a snapshot when the file grows.
	if r.db, err = bbolt.Open(filepath.Join(dir, "state.db"), 0o600, &bbolt.Options{InitialMmapSize: 2<<30 - 1}); err != nil {
		return nil, err
	}
	if err := r.db.Update(createBuckets); err != nil {
		return nil, err
	}
	config.Storage, config.StateMachine = r.log, &r.machine
	r.node, err = raft.Start(config)
	return r, err
}

func (r *replica) close() error { return errors.Join(r.node.Close(), r.log.Close(), r.db.Close()) }
