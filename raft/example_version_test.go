package raft_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/parley-go/parley/raft"
	"github.com/parley-go/parley/transport/mem"
)

// boxOfficeVersion is the newest version that this program knows. Version 1 sells two seats to each
// user. Version 2 sells only one, and adds the command "cancel".
const boxOfficeVersion = 2

// A boxOffice is a state machine that behaves like version 1 until a command enables version 2.
type boxOffice struct {
	mu    sync.Mutex
	state boxOfficeState
}

type boxOfficeState struct {
	Seats map[string]int // by user

	// Snapshots lack these fields until version 2 is enabled, so version 1 can read them until then.
	Enabled   uint64 `json:",omitempty"`
	Cancelled int    `json:",omitempty"`
}

// checkCommand keeps commands out of the log that would stop a member, or that a snapshot would change.
func (b *boxOffice) checkCommand(command []byte) error {
	if !utf8.Valid(command) { // JSON would change the name of the user
		return errors.New("the command is not valid UTF-8")
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch verb, _, _ := strings.Cut(string(command), " "); verb {
	case "buy", "enable-2":
		return nil
	case "cancel":
		if b.state.Enabled < 2 {
			return errors.New("version 2 is not enabled")
		}
		return nil
	}
	return fmt.Errorf("unknown command %q", command)
}

func (b *boxOffice) Apply(commands []raft.Command) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, c := range commands {
		switch verb, user, _ := strings.Cut(string(c.Data), " "); verb {
		case "buy":
			commands[i].Result = []byte(b.state.buy(user))
		case "cancel":
			b.state.Cancelled += b.state.Seats[user]
			delete(b.state.Seats, user)
			commands[i].Result = []byte("cancelled")
		case "enable-2":
			b.state.Enabled = max(b.state.Enabled, 2)
			commands[i].Result = []byte("enabled")
		default: // such as "enable-3": the node must stop, because it lacks the rules for later commands
			return fmt.Errorf("unknown command %q", c.Data)
		}
	}
	return nil
}

// buy chooses its rule by the state, so an old command has the same effect when a node replays it.
func (s *boxOfficeState) buy(user string) string {
	limit := 2
	if s.Enabled >= 2 {
		limit = 1
	}
	if s.Seats[user] >= limit {
		return "over the limit"
	}
	s.Seats[user]++
	return "sold"
}

func (b *boxOffice) Snapshot() (write func(io.Writer) error, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	data, err := json.Marshal(b.state)
	return func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	}, err
}

func (b *boxOffice) Restore(r io.Reader) error {
	var state boxOfficeState
	decoder := json.NewDecoder(r)
	decoder.DisallowUnknownFields() // this is how version 1 refuses a snapshot with Enabled
	if err := decoder.Decode(&state); err != nil {
		return err
	}
	if state.Enabled > boxOfficeVersion {
		return fmt.Errorf("the snapshot needs version %d", state.Enabled)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.state = state
	return nil
}

// Version 2 of a service changes a rule, adds a command, and adds a field to its snapshots. A command
// enables all three, so they begin at the same index on every node and in every replay.
func ExampleNode_GroupVersion() {
	transport, _ := mem.NewNetwork().Join("a")
	defer transport.Close()
	office := &boxOffice{state: boxOfficeState{Seats: map[string]int{}}}
	node, err := raft.Start(raft.Config{
		Transport: transport, Storage: raft.NewMemoryStorage(), Voters: []string{"a"}, // only for this demonstration
		StateMachine: office, CheckCommand: office.checkCommand, Version: boxOfficeVersion,
	})
	if err != nil {
		panic(err)
	}
	defer node.Close()
	ctx := context.Background()
	propose := func(command string) {
		result, err := node.Propose(ctx, []byte(command))
		if errors.Is(err, raft.ErrRefused) {
			result = []byte("refused")
		} else if err != nil {
			panic(err)
		}
		fmt.Printf("%s: %s\n", command, result)
	}

	// The old rules still apply, and each node can go back to version 1.
	propose("buy u1")
	propose("buy u1")
	propose("cancel u1")

	// An operator asks for this step after the rollout. Clients must not be able to send its command.
	lowest, err := node.GroupVersion(ctx)
	if err != nil || lowest < 2 {
		fmt.Println("not all members are known to run version 2:", err)
		return
	}
	propose("enable-2")

	propose("buy u2")
	propose("buy u2")
	propose("cancel u1")
	// Output:
	// buy u1: sold
	// buy u1: sold
	// cancel u1: refused
	// enable-2: enabled
	// buy u2: sold
	// buy u2: over the limit
	// cancel u1: cancelled
}
