package main

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/fxamacker/cbor/v2"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

func readGolden(t testing.TB, name string) []byte {
	b, err := os.ReadFile("testdata/" + name)
	require.NoError(t, err)
	return b
}

// Each line of the golden file is an encoding that nodes store or send.
func TestFormatsAreFrozen(t *testing.T) {
	var lines strings.Builder
	addEntry := func(name string, u update) {
		u.Key, u.Value, u.Expected = []byte("k"), []byte("v"), []byte("e")
		entry, decoded := logEntry{Time: 9, Updates: []update{u}}, logEntry{}
		require.NoError(t, decoded.decode(entry.encode()))
		require.Equal(t, entry, decoded)
		fmt.Fprintf(&lines, "%s %x\n", name, entry.encode())
	}
	addEntry("entry", update{Expires: 4, Delta: -1, Index: 5, KeepTTL: true})
	addEntry("entry", update{ReturnOld: true})
	for _, op := range []operation{opSet, opDelete, opIncrement, opAppend, opExpire, opIncrementFloat, opSetRange, opGet, opFlush, opWatch} {
		addEntry("operation", update{Operation: op})
	}
	for _, c := range []condition{always, ifAbsent, ifPresent, ifEqual, ifExpires, ifNeverExpires, ifExpiresEarlier, ifExpiresLater, ifExpiresLaterOrNever} {
		addEntry("condition", update{Condition: c})
	}

	it := item{Value: []byte("v"), Expires: 100, Index: 7}
	value, err := cbor.Marshal(it)
	require.NoError(t, err)
	fmt.Fprintf(&lines, "value %x\n", value)

	for _, r := range []result{{Done: true}, {Done: true, Old: &it, Number: -2, Value: []byte("1.5"), Error: "ERR text"}} {
		data, err := encodeResults([]result{r}, 1)
		require.NoError(t, err)
		decoded, err := decodeResults(data, 1)
		require.NoError(t, err)
		require.Equal(t, []result{r}, decoded)
		fmt.Fprintf(&lines, "results [%x]\n", data)
	}

	m, restored := &stateMachine{logTime: 9}, &stateMachine{}
	m.setItem([]byte("k"), &it)
	m.setItem([]byte("other"), &item{Index: 8})
	require.NoError(t, restored.Restore(bytes.NewReader(snapshot(t, m))))
	require.Equal(t, contents(m), contents(restored))
	fmt.Fprintf(&lines, "snapshot %x\n", snapshot(t, m))

	require.Equal(t, string(readGolden(t, "release2/formats.txt")), lines.String())
}

func TestUnknownEntryStopsTheNodeBeforeItChangesAKey(t *testing.T) {
	with := func(u update) []byte { return logEntry{Time: 9, Updates: []update{setKey("k", "v"), u}}.encode() }
	flag := with(update{})
	flag[len(flag)-4] = 2
	for want, data := range map[string][]byte{
		"version 2":     {2, 9},
		"operation 10":  with(update{Operation: opWatch + 1}),
		"operation 256": []byte("\x01\x09\x80\x02\x00\x00\x00\x00\x00\x00\x01k\x00\x00"),
		"condition 9":   with(update{Condition: ifExpiresLaterOrNever + 1}),
		"option 2":      flag,
	} {
		m := &stateMachine{}
		require.ErrorContains(t, m.Apply([]raft.Command{{Data: data}}), want)
		require.Empty(t, contents(m))
	}
}

func TestUnknownSnapshotIsRefused(t *testing.T) {
	for name, data := range map[string]string{
		"another version":      "\x02\x00",
		"a longer header":      "\x83\x09\x00\x00",
		"a longer item":        "\x82\x09\x01\x82\x41k\x84\x41v\x00\x00\x00",
		"data after the items": "\x82\x09\x00\x00",
	} {
		require.Error(t, new(stateMachine).Restore(strings.NewReader(data)), name)
	}
}

func TestLeaderRefusesAnEntryOfANewerNode(t *testing.T) {
	c := startRaftCluster(t, "a")
	entry := logEntry{Time: 9, Updates: []update{{Operation: operationCount}}}
	_, err := c.nodes["a"].store.(*raftStore).node.Propose(t.Context(), entry.encode())
	require.ErrorIs(t, err, raft.ErrRefused)
	require.Equal(t, "+OK\r\n", c.execute(t.Context(), "a", "SET", "k", "v"))
}
