package rafttest

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// A diary appends its commands to one line. Its bugs need a long line.
type diary struct {
	variant string
	line    []byte
}

func (d *diary) Apply(commands []raft.Command) error {
	for i, c := range commands {
		d.line = append(d.line, c.Data...)
		switch {
		case d.variant == "evicts at random" && len(d.line) > 150_000:
			d.line = d.line[rand.IntN(len(c.Data)):]
		case d.variant == "bounded":
			d.line = d.line[len(d.line)-len(c.Data):]
		case d.variant == "large results":
			commands[i].Result = d.line
		}
	}
	return nil
}

func (d *diary) Snapshot() (func(io.Writer) error, error) {
	length := uint32(len(d.line))
	if d.variant == "16 bits" {
		length = uint32(uint16(length))
	}
	snapshot := append(binary.BigEndian.AppendUint32(nil, length), d.line...)
	return func(w io.Writer) error {
		_, err := w.Write(snapshot)
		return err
	}, nil
}

func (d *diary) Restore(r io.Reader) error {
	var length uint32
	if err := binary.Read(r, binary.BigEndian, &length); err != nil {
		return err
	}
	if d.variant == "scanner" || d.variant == "unchecked scanner" {
		lines := bufio.NewScanner(r)
		lines.Scan()
		d.line = bytes.Clone(lines.Bytes())
		if d.variant == "unchecked scanner" {
			return nil
		}
		return lines.Err()
	}
	d.line = make([]byte, length)
	_, err := io.ReadFull(r, d.line)
	return err
}

// diaries returns a Machine, the size of its largest state, and the number of drawn commands.
func diaries(variant string) (machine Machine[*diary], largest, commands *int) {
	largest, commands = new(int), new(int)
	return Machine[*diary]{
		New: func() *diary { return &diary{variant: variant} },
		Command: func(r *rand.Rand) []byte {
			*commands++
			return fmt.Appendf(nil, "%050d", r.Uint64())
		},
		Check: func(d *diary) error {
			*largest = max(*largest, len(d.line))
			return nil
		},
	}, largest, commands
}

func TestBugsOfLargeStatesAreFound(t *testing.T) {
	for variant, cause := range map[string]string{
		"scanner": "token too long", "unchecked scanner": "the 64 KiB of bufio.Scanner",
		"16 bits": "a length of 16 bits", "evicts at random": "random numbers",
	} {
		t.Run(variant, func(t *testing.T) {
			machine, _, _ := diaries(variant)
			failure := machine.search(t, 1)
			t.Log(failure)
			require.Contains(t, failure, "only in the long run")
			require.Contains(t, failure, cause)
		})
	}
}

func TestLongRunReachesALargeState(t *testing.T) {
	machine, largest, _ := diaries("")
	machine.Run(t, 1)
	require.Greater(t, *largest, 200_000)
	require.Less(t, *largest, 500_000)
}

func TestLongRunEndsEarly(t *testing.T) {
	for variant, limit := range map[string]int{"bounded": 200, "large results": 1000} {
		t.Run(variant, func(t *testing.T) {
			machine, _, commands := diaries(variant)
			machine.Run(t, 1)
			require.Less(t, *commands, limit)
		})
	}
}
