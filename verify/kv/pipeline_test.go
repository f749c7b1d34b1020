package kv

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/stretchr/testify/require"
)

const (
	pipeliningClients = 3
	pipelineLength    = 6
)

// A pipelinedCommand has its place among the commands of its client on one key.
type pipelinedCommand struct {
	command
	client int
	after  int // the number of earlier commands with a known outcome
}

// withPlaces returns the operations on one key with a pipelinedCommand as their input.
func withPlaces(operations []porcupine.Operation) (placed []porcupine.Operation) {
	var known [pipeliningClients]int
	for _, op := range operations {
		op.Input = pipelinedCommand{op.Input.(command), op.ClientId, known[op.ClientId]}
		if op.Output != unknownOutcome {
			known[op.ClientId]++
		}
		placed = append(placed, op)
	}
	return placed
}

// pipelineModel is keyModel, in which the commands of each client also keep their order. A command
// with an unknown outcome may take effect at any later time. The model refuses to skip a command,
// because porcupine would otherwise try every subset of the commands that are on their way.
func pipelineModel() porcupine.Model {
	type state struct {
		value string
		known [pipeliningClients]int
	}
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: func(before, input, output any) (bool, any) {
			s, c := before.(state), input.(pipelinedCommand)
			var reply string
			reply, s.value = execute(s.value, c.command)
			if output == unknownOutcome {
				return s.known[c.client] >= c.after, s
			}
			isNext := s.known[c.client] == c.after
			s.known[c.client]++
			return isNext && output == reply, s
		},
	}
}

// doPipeline sends commands for one key in one write, and records the replies. It reports whether
// all outcomes are known.
func (h *history) doPipeline(clientID int, conn *connection, key string, commands []command) (known bool) {
	var request []byte
	for _, c := range commands {
		request = appendCommand(request, c.args(key)...)
	}
	call := time.Since(h.started).Nanoseconds()
	_ = conn.SetDeadline(time.Now().Add(conn.timeout))
	_, _ = conn.Write(request) // the replies fail too
	known = true
	for _, c := range commands {
		reply, err := conn.readReply()
		op := porcupine.Operation{ClientId: clientID, Input: c, Call: call, Output: reply, Return: time.Since(h.started).Nanoseconds()}
		switch {
		case errors.Is(err, errNull):
			op.Output = nullReply
		case err != nil:
			op.Output, op.Return, known = unknownOutcome, math.MaxInt64, false
		}
		if op.Output != unknownOutcome || !c.isRead() {
			h.add(key, op)
		}
	}
	return known
}

func TestPipelinesAreLinearizableAndInOrderWhileServersAreKilled(t *testing.T) {
	c := startRaftCluster(t)
	h, keys := newHistory(), newKeySet(2)
	var answered atomic.Int64
	var stopped atomic.Bool
	var clients sync.WaitGroup
	stop := func() {
		stopped.Store(true)
		clients.Wait()
	}
	defer stop()
	for id := range pipeliningClients {
		clients.Go(func() {
			random, number := rand.New(rand.NewPCG(7, uint64(id))), 0
			for !stopped.Load() {
				conn, err := dial(c.servers[random.IntN(len(c.servers))].clientAddress)
				if err != nil {
					continue
				}
				commands := make([]command, pipelineLength)
				for i := range commands {
					number++
					name := stringCommands.commands[random.IntN(len(stringCommands.commands))]
					commands[i] = command{name: name, value: fmt.Sprintf("%d.%d ", id, number)}
				}
				i := random.IntN(len(keys.keys))
				key := keys.key(i)
				if h.doPipeline(id, conn, key, commands) {
					answered.Add(1)
				} else {
					keys.replace(i, key)
				}
				_ = conn.Close()
			}
		})
	}
	waitProgress := func() {
		goal := answered.Load() + 50
		require.Eventually(t, func() bool { return answered.Load() >= goal }, waitTimeout, 5*time.Millisecond)
	}
	for _, s := range c.servers { // one of them is the leader
		waitProgress()
		s.kill()
		waitProgress()
		s.start(t)
		s.waitReady(t)
	}
	stop()
	for key, operations := range h.byKey {
		requireLinearizable(t, pipelineModel(), key, withPlaces(operations))
	}
}

func TestPipelineModelRejectsAnotherOrder(t *testing.T) {
	operations := []porcupine.Operation{
		{Input: command{name: "SET", value: "1"}, Output: "OK", Call: 1, Return: 2},
		{Input: command{name: "GET"}, Output: nullReply, Call: 1, Return: 2},
	}
	require.False(t, porcupine.CheckOperations(pipelineModel(), withPlaces(operations)))
	operations[1].Output = "1"
	require.True(t, porcupine.CheckOperations(pipelineModel(), withPlaces(operations)))
}

// The last reply is wrong, so porcupine tries all orders that the model allows.
func TestPipelineModelKeepsTheSearchSmall(t *testing.T) {
	var operations []porcupine.Operation
	for id := range pipeliningClients {
		for range pipelineLength {
			operations = append(operations, porcupine.Operation{ClientId: id, Input: command{name: "GET"}, Output: nullReply, Call: 1, Return: 2})
		}
	}
	operations[len(operations)-1].Output = "never written"
	model, steps := pipelineModel(), 0
	step := model.Step
	model.Step = func(state, input, output any) (bool, any) {
		steps++
		return step(state, input, output)
	}
	require.False(t, porcupine.CheckOperations(model, withPlaces(operations)))
	require.Less(t, steps, 10_000)
}
