package main

import (
	"encoding/json"
	"io"
	"strconv"
	"sync/atomic"

	"github.com/parley-go/parley/raft"
)

// A counter is the state of one server. All servers apply the same commands in the same order.
type counter struct{ sum atomic.Int64 }

// checkCommand keeps commands out of the log that Apply cannot read.
func checkCommand(command []byte) error {
	_, err := strconv.ParseInt(string(command), 10, 64)
	return err
}

// Apply adds the number in each command. The result is the new sum.
func (c *counter) Apply(commands []raft.Command) error {
	for i := range commands {
		n, err := strconv.ParseInt(string(commands[i].Data), 10, 64)
		if err != nil {
			return err
		}
		commands[i].Result = strconv.AppendInt(nil, c.sum.Add(n), 10)
	}
	return nil
}

// Snapshot saves the sum, so that the log does not grow forever.
func (c *counter) Snapshot() (write func(io.Writer) error, err error) {
	sum := c.sum.Load()
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(sum) }, nil
}

// Restore loads what Snapshot has saved.
func (c *counter) Restore(r io.Reader) error {
	var sum int64
	if err := json.NewDecoder(r).Decode(&sum); err != nil {
		return err
	}
	c.sum.Store(sum)
	return nil
}
