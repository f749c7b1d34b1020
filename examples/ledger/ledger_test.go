package main

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/transport/sim"
)

func TestLedgerIsAStateMachine(t *testing.T) {
	names := []string{"ann", "bob", "eve", "nobody"}
	command := func(r *rand.Rand) []byte {
		return fmt.Appendf(nil, `{"From":%q,"To":%q,"Amount":%d}`, names[r.IntN(4)], names[r.IntN(4)], r.IntN(500)-50)
	}
	audit := func(l *ledger) error {
		ann, bob, eve := l.balances["ann"], l.balances["bob"], l.balances["eve"]
		if min(ann, bob, eve) < 0 || ann+bob+eve != 1000 {
			return fmt.Errorf("the balances are %v", l.balances)
		}
		return nil
	}
	sim.Seeds(t, 3, rafttest.Machine[*ledger]{New: newLedger, Command: command, Check: audit}.Run)
}
