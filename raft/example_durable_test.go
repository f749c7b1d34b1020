package raft_test

import (
	"context"
	"fmt"
	"io"
	"maps"
	"time"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// A ticketTable hands out numbers. Its fields stand for the contents of a database, and each
// method for one transaction.
type ticketTable struct {
	last    int
	index   uint64
	results map[uint64][]byte
}

func (t *ticketTable) Apply(commands []raft.Command) error {
	for i := range commands {
		c := &commands[i]
		t.last++
		t.index, c.Result = c.Index, fmt.Append(nil, t.last)
		if c.InSession {
			t.results[c.Index] = c.Result
		}
	}
	return nil
}

func (t *ticketTable) Applied() (uint64, error) { return t.index, nil }

func (t *ticketTable) Result(index uint64) ([]byte, error) {
	if result, ok := t.results[index]; ok {
		return result, nil
	}
	return nil, raft.ErrResultDropped
}

func (t *ticketTable) Checkpoint(index uint64) error {
	t.index = max(t.index, index)
	maps.DeleteFunc(t.results, func(i uint64, _ []byte) bool { return i <= index })
	return nil
}

func (t *ticketTable) Snapshot() (func(io.Writer) error, error) {
	last := t.last
	return func(w io.Writer) error { _, err := fmt.Fprintln(w, last); return err }, nil
}

func (t *ticketTable) Restore(r io.Reader) error {
	t.index = 0
	_, err := fmt.Fscanln(r, &t.last)
	return err
}

// The state survives a restart, and no command is applied to it a second time.
func ExampleDurableStateMachine() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	transport := must(mem.NewNetwork().Join("a"))
	defer transport.Close()
	var table raft.DurableStateMachine = &ticketTable{results: map[uint64][]byte{}}
	config := raft.Config{
		Transport: transport, StateMachine: table, Voters: []string{"a"},
		Storage:   raft.NewMemoryStorage(),                                // use wal.Open, because the log must last as long as the database
		Heartbeat: 10 * time.Millisecond, Election: 20 * time.Millisecond, // only for this demonstration
	}
	for range 2 {
		node := must(raft.Start(config))
		fmt.Printf("ticket %s\n", must(node.Propose(ctx, nil)))
		check(node.Shutdown(ctx))
	}
	// Output:
	// ticket 1
	// ticket 2
}
