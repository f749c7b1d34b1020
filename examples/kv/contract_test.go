package main

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/parley-go/parley/raft/rafttest"
	"github.com/parley-go/parley/transport/sim"
)

func randomEntry(r *rand.Rand) []byte {
	entry := logEntry{Time: time.Now().UnixMilli() - r.Int64N(1000)}
	for range 1 + r.IntN(3) {
		entry.Updates = append(entry.Updates, update{
			Operation: operation(r.IntN(int(operationCount))), Condition: condition(r.IntN(2) * r.IntN(int(conditionCount))),
			Key: fmt.Append(nil, "key", r.IntN(30)), Value: fmt.Append(nil, r.IntN(3))[:min(r.IntN(5), 1)], Expected: fmt.Append(nil, r.IntN(3)),
			Expires: r.Int64N(2) * (entry.Time + r.Int64N(5000)), Delta: r.Int64N(3), ReturnOld: r.IntN(2) == 0,
		})
	}
	return entry.encode()
}

func TestStateMachineKeepsItsContract(t *testing.T) {
	sim.Seeds(t, 3, rafttest.Machine[*stateMachine]{New: func() *stateMachine { return &stateMachine{} }, Command: randomEntry}.Run)
}
