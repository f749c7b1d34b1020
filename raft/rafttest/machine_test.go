package rafttest

import (
	"encoding/gob"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/sim"
)

// A queue numbers its names. A command adds its name, or removes the first name if it is there.
type queue struct {
	variant string
	mu      sync.Mutex
	state   queueState
	buffer  []byte
}

type queueState struct {
	Numbers map[string]int64
	Next    int64
	Last    []byte
}

func (q *queue) Apply(commands []raft.Command) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, c := range commands {
		q.state.Last = slices.Clone(c.Data)
		q.apply(string(c.Data))
		commands[i].Result = fmt.Append(nil, q.state.Next)
		switch q.variant {
		case "keeps data":
			q.state.Last = c.Data
		case "changes data":
			c.Data[0]++
		case "reuses result":
			q.buffer = fmt.Append(q.buffer[:0], q.state.Next)
			commands[i].Result = q.buffer
		case "batch":
			return nil
		case "error":
			return errors.New("refused")
		case "panic":
			panic("no such name")
		}
	}
	return nil
}

func (q *queue) apply(name string) {
	if _, ok := q.state.Numbers[name]; ok {
		names := slices.Collect(maps.Keys(q.state.Numbers))
		if q.variant != "map order" {
			slices.Sort(names)
		}
		delete(q.state.Numbers, names[0])
		return
	}
	if q.state.Numbers == nil {
		q.state.Numbers = map[string]int64{}
	}
	q.state.Next++
	q.state.Numbers[name] = q.state.Next
	if q.variant == "clock" {
		q.state.Numbers[name] = time.Now().Unix()
	}
}

func (q *queue) Snapshot() (func(io.Writer) error, error) {
	q.mu.Lock()
	state := q.state
	if q.variant == "lock" {
		return func(w io.Writer) error {
			defer q.mu.Unlock()
			return json.NewEncoder(w).Encode(state)
		}, nil
	}
	defer q.mu.Unlock()
	if q.variant != "no copy" {
		state.Numbers = maps.Clone(state.Numbers)
	}
	if q.variant == "lacks field" {
		state.Next = 0
	}
	return func(w io.Writer) error {
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.variant == "gob" {
			return gob.NewEncoder(w).Encode(state)
		}
		return json.NewEncoder(w).Encode(state)
	}, nil
}

func (q *queue) Restore(r io.Reader) error {
	if q.variant != "merges" {
		q.state = queueState{Numbers: map[string]int64{}}
	}
	if q.variant == "gob" {
		return gob.NewDecoder(r).Decode(&q.state)
	}
	return json.NewDecoder(r).Decode(&q.state)
}

func queues(variant string) Machine[*queue] {
	return Machine[*queue]{
		New:     func() *queue { return &queue{variant: variant} },
		Command: func(r *rand.Rand) []byte { return fmt.Append(nil, "name", r.IntN(4)) },
		Check: func(q *queue) error {
			if variant == "invariant" && len(q.state.Numbers) > 2 {
				return errors.New("too many names")
			}
			return nil
		},
	}
}

func TestCorrectMachinesPass(t *testing.T) {
	for _, variant := range []string{"json", "gob", "lock"} {
		t.Run(variant, func(t *testing.T) { sim.Seeds(t, 1, queues(variant).Run) })
	}
}

func TestBugsOfMachinesAreFoundAndShrunk(t *testing.T) {
	for variant, cause := range map[string]string{
		"keeps data": "keep Data", "changes data": "write to Data", "reuses result": "reuse the memory",
		"batch": "every command of a batch", "error": "a refusal belongs", "panic": "panics: no such name",
		"map order": "the order of a map", "clock": "use a clock", "no copy": "Does Snapshot copy",
		"lacks field": "lack a field", "merges": "keep old data", "invariant": "Check fails: too many names",
	} {
		t.Run(variant, func(t *testing.T) {
			failure := queues(variant).search(t, 1)
			t.Log(failure)
			require.Contains(t, failure, cause)
			require.False(t, strings.Contains(failure, "\n  9  name"), "the failure has many commands")
		})
	}
}

func ExampleMachine() {
	machine := Machine[*queue]{
		New:     func() *queue { return &queue{} },
		Command: func(r *rand.Rand) []byte { return fmt.Append(nil, "name", r.IntN(4)) },
	}
	// This is the body of your test function.
	_ = func(t *testing.T) { sim.Seeds(t, 15, machine.Run) }
}

// A closingQueue has a goroutine that runs until Close.
type closingQueue struct {
	queue
	closed chan struct{}
}

func (q *closingQueue) Close() error {
	close(q.closed)
	return nil
}

func TestMachineThatPanicsIsClosed(t *testing.T) {
	machine := Machine[*closingQueue]{
		New: func() *closingQueue {
			q := &closingQueue{queue: queue{variant: "panic"}, closed: make(chan struct{})}
			go func() { <-q.closed }()
			return q
		},
		Command: queues("").Command,
	}
	require.Contains(t, machine.search(t, 1), "panics: no such name")
}
