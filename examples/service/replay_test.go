package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// The records in this file stand for the logs of running nodes, which each later version replays. They
// have a command on both sides of each limit, and use no constants of the program. Add records for a
// new version, but never edit one that is deployed.

const changedRule = `an old command has a new effect: see "Change the state machine" in Parley's docs/state-machines.md`

// A record is a command with the result that its client has got.
type record struct{ command, result string }

// replay does not call checkCommand, because a node that replays its log does not either.
func replay(t *testing.T, machine raft.StateMachine, records ...record) {
	t.Helper()
	for _, r := range records {
		commands := []raft.Command{{Data: []byte(r.command)}}
		require.NoError(t, machine.Apply(commands), "%s: %s", r.command, changedRule)
		require.Equal(t, r.result, string(commands[0].Result), "%s: %s", r.command, changedRule)
	}
}

func snapshotOf(t *testing.T, machine raft.StateMachine) string {
	t.Helper()
	write, err := machine.Snapshot()
	require.NoError(t, err)
	var snapshot strings.Builder
	require.NoError(t, write(&snapshot))
	return snapshot.String()
}

func TestRecordedCommandsKeepTheirEffect(t *testing.T) {
	s := &stock{}
	replay(t, s, []record{
		{`{"item":"tea","change":3}`, `{"count":3}`},
		{`{"item":"tea","change":-4}`, `{"count":3,"refused":"the count must stay from 0 to 1000000000"}`},
		{`{"item":"tea","change":-3}`, `{"count":0}`},
		{`{"item":"rice","change":1000000000}`, `{"count":1000000000}`},
		{`{"item":"rice","change":1}`, `{"count":1000000000,"refused":"the count must stay from 0 to 1000000000"}`},
		{`{"item":"apples","change":10,"slot":60}`, `{"count":10}`},
		{`{"item":"apples","change":10,"slot":60}`, `{"count":10,"refused":"this delivery has arrived already"}`},
		{`{"item":"apples","change":10,"slot":61}`, `{"count":20}`},
	}...)
	const snapshot = `{"counts":{"apples":20,"rice":1000000000},"last_delivery":61}` + "\n"
	require.Equal(t, snapshot, snapshotOf(t, s), changedRule)

	restored := &stock{}
	require.NoError(t, restored.Restore(strings.NewReader(snapshot)))
	require.Equal(t, snapshot, snapshotOf(t, restored))
}

func TestRecordedCommandsFillTheStock(t *testing.T) {
	s := &stock{}
	for i := range 10_000 {
		replay(t, s, record{fmt.Sprintf(`{"item":"%d","change":1}`, i), `{"count":1}`})
	}
	replay(t, s, []record{
		{`{"item":"tea","change":1}`, `{"count":0,"refused":"the stock has its limit of 10000 items"}`},
		{`{"item":"0","change":-1}`, `{"count":0}`},
		{`{"item":"tea","change":1}`, `{"count":1}`},
	}...)
}
