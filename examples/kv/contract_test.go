package main

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/transport/sim"
)

// A sweptMachine leaves expired items out of its snapshots. A stateMachine deletes some of those
// after each batch, so the snapshots of two nodes can differ in items that no client sees.
type sweptMachine struct{ *stateMachine }

func (m sweptMachine) Snapshot() (func(io.Writer) error, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	swept := stateMachine{items: *m.items.Copy(), logTime: m.logTime}
	for range 1 + swept.items.Len()/10 {
		swept.deleteExpired()
	}
	return swept.Snapshot()
}

func randomEntry(r *rand.Rand) []byte {
	entry := logEntry{Time: time.Now().UnixMilli() - r.Int64N(1000)}
	for range 1 + r.IntN(3) {
		entry.Updates = append(entry.Updates, update{
			Operation: operation(r.IntN(int(operationCount))), Condition: condition(r.IntN(2) * r.IntN(int(conditionCount))),
			Key: fmt.Append(nil, "key", r.IntN(30)), Value: fmt.Append(nil, r.IntN(3)), Expected: fmt.Append(nil, r.IntN(3)),
			Expires: r.Int64N(2) * (entry.Time + r.Int64N(5000)), Delta: r.Int64N(3), ReturnOld: r.IntN(2) == 0,
		})
	}
	return entry.encode()
}

func TestStateMachineKeepsItsContract(t *testing.T) {
	sim.Seeds(t, 3, rafttest.Machine[sweptMachine]{New: func() sweptMachine { return sweptMachine{&stateMachine{}} }, Command: randomEntry}.Run)
}
