package verify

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

// A pipelinedCommand has its place among the commands of its client.
type pipelinedCommand struct {
	command
	client, number int
}

// pipelineModel is keyModel, in which the commands of each client also keep their order. A command
// with an unknown outcome may take effect at any later time.
func pipelineModel() porcupine.Model {
	type state struct {
		value string
		last  [pipeliningClients]int
	}
	return porcupine.Model{
		Init: func() any { return state{} },
		Step: func(before, input, output any) (bool, any) {
			s, c := before.(state), input.(pipelinedCommand)
			var reply string
			reply, s.value = execute(s.value, c.command)
			if output == unknownOutcome {
				return true, s
			}
			inOrder := s.last[c.client] < c.number
			s.last[c.client] = c.number
			return inOrder && output == reply, s
		},
	}
}

// doPipeline sends commands for one key in one write, and records the replies. It reports whether
// all outcomes are known.
func (h *history) doPipeline(conn *connection, key string, commands []pipelinedCommand) (known bool) {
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
		op := porcupine.Operation{ClientId: c.client, Input: c, Call: call, Output: reply, Return: time.Since(h.started).Nanoseconds()}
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
				commands := make([]pipelinedCommand, pipelineLength)
				for i := range commands {
					number++
					name := stringCommands.commands[random.IntN(len(stringCommands.commands))]
					commands[i] = pipelinedCommand{command{name: name, value: fmt.Sprintf("%d.%d ", id, number)}, id, number}
				}
				i := random.IntN(len(keys.keys))
				key := keys.key(i)
				if h.doPipeline(conn, key, commands) {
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
		requireLinearizable(t, pipelineModel(), key, operations)
	}
}

func TestPipelineModelRejectsAnotherOrder(t *testing.T) {
	operations := []porcupine.Operation{
		{Input: pipelinedCommand{command{name: "SET", value: "1"}, 0, 1}, Output: "OK", Call: 1, Return: 2},
		{Input: pipelinedCommand{command{name: "GET"}, 0, 2}, Output: nullReply, Call: 1, Return: 2},
	}
	require.False(t, porcupine.CheckOperations(pipelineModel(), operations))
	operations[1].Output = "1"
	require.True(t, porcupine.CheckOperations(pipelineModel(), operations))
}
