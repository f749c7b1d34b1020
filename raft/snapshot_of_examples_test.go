package raft_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// Users copy the state machines of the Examples, and store any text in them.
var awkwardTexts = map[string]string{
	"empty":         "",
	"several lines": "{\r\n  \"size\": 1\n}\n",
	"spaces":        " \ta b ",
	"separators":    "a=b,\"c\" `d` \\n %q <&>",
	"Unicode":       "größe \u2028 \ufffd \x00 😀",
	"invalid UTF-8": "\xff\xfe\xc3",
	"large":         strings.Repeat("x", 100_000), // more than the longest line of a bufio.Scanner
}

func applyTexts(t *testing.T, m raft.StateMachine, commands ...string) {
	for i, command := range commands {
		require.NoError(t, m.Apply([]raft.Command{{Index: uint64(i + 1), Data: []byte(command)}}))
	}
}

func restoreFrom(t *testing.T, from, to raft.StateMachine) {
	write, err := from.Snapshot()
	require.NoError(t, err)
	var snapshot bytes.Buffer
	require.NoError(t, write(&snapshot))
	require.NoError(t, to.Restore(&snapshot))
}

func TestRegisterRestoresItsSnapshot(t *testing.T) {
	for name, text := range awkwardTexts {
		t.Run(name, func(t *testing.T) {
			from, to := &register{values: map[string]string{}}, &register{values: map[string]string{"old": "value"}}
			restoreFrom(t, from, to)
			require.Empty(t, to.values)
			applyTexts(t, from, "name="+text, text+"=value")
			restoreFrom(t, from, to)
			require.Equal(t, from.values, to.values)
		})
	}
}

func TestBoxOfficeRestoresItsSnapshot(t *testing.T) {
	for name, text := range awkwardTexts {
		t.Run(name, func(t *testing.T) {
			from := &boxOffice{state: boxOfficeState{Seats: map[string]int{}}}
			to := &boxOffice{state: boxOfficeState{Seats: map[string]int{"old": 1}}}
			err := from.checkCommand([]byte("buy " + text))
			if name == "invalid UTF-8" {
				require.Error(t, err)
				return
			}
			require.NoError(t, err)
			for _, command := range []string{"buy " + text, "enable-2", "cancel " + text} {
				applyTexts(t, from, command)
				restoreFrom(t, from, to)
				require.Equal(t, from.state, to.state)
			}
		})
	}
}

func TestCountersOfTheExamplesRestoreTheirSnapshots(t *testing.T) {
	for name, n := range map[string]int{"zero": 0, "one": 1, "large": 1<<31 - 1} {
		t.Run(name, func(t *testing.T) {
			counter := &count{n: 7}
			restoreFrom(t, &count{n: n}, counter)
			require.Equal(t, n, counter.n)

			table := &ticketTable{last: 7}
			restoreFrom(t, &ticketTable{last: n}, table)
			require.Equal(t, n, table.last)
		})
	}
}
