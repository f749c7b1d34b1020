package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"

	"github.com/parley-go/parley/raft"
)

// A transfer is the only command. Every key of the group may move anybody's money. A real ledger
// would also have the owner's signature in here, and a number against replays.
type transfer struct {
	From, To string
	Amount   int64
}

// A ledger is the state of one bank. It needs no lock, because pbft calls one method at a time.
type ledger struct{ balances map[string]int64 }

func newLedger() *ledger { return &ledger{map[string]int64{"ann": 1000, "bob": 0, "eve": 0}} }

// Apply refuses a bad command in its result. An error would stop every bank.
func (l *ledger) Apply(commands []raft.Command) error {
	for i, command := range commands {
		commands[i].Result = []byte(l.move(command.Data))
	}
	return nil
}

func (l *ledger) move(command []byte) string {
	var t transfer
	if json.Unmarshal(command, &t) != nil || t.Amount <= 0 {
		return "refused: not a transfer"
	}
	if _, known := l.balances[t.To]; !known {
		return "refused: no such account"
	}
	if l.balances[t.From] < t.Amount {
		return "refused: too little money"
	}
	l.balances[t.From] -= t.Amount
	l.balances[t.To] += t.Amount
	return fmt.Sprintf("%s has %d", t.To, l.balances[t.To])
}

// Query returns all balances. Package json sorts the keys, so all banks give the same bytes.
func (l *ledger) Query(context.Context, []byte) ([]byte, error) { return json.Marshal(l.balances) }

// Snapshot also depends on the sorted keys.
func (l *ledger) Snapshot() (write func(io.Writer) error, err error) {
	balances := maps.Clone(l.balances)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(balances) }, nil
}

// Restore loads a snapshot.
func (l *ledger) Restore(r io.Reader) error {
	clear(l.balances)
	return json.NewDecoder(r).Decode(&l.balances)
}
