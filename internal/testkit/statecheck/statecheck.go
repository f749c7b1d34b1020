// Package statecheck takes and compares the snapshots of state machines, for rafttest and servertest.
package statecheck

import (
	"bufio"
	"bytes"
	"io"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
)

// A Snapshotter is a raft.StateMachine.
type Snapshotter interface {
	// Snapshot is that of raft.StateMachine.
	Snapshot() (write func(w io.Writer) error, err error)
}

// buffers has the memory for WriteBuffered, which a seed calls thousands of times.
var buffers = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, 64<<10) }}

// WriteBuffered gives write a bufio.Writer and flushes it, as a raft.Node does. The Writer is a new
// one, because a machine may keep it. Only its memory is used again.
func WriteBuffered(write func(io.Writer) error, w io.Writer) error {
	owner := buffers.Get().(*bufio.Writer)
	buffered := *owner
	buffered.Reset(w)
	err := write(&buffered)
	if err == nil {
		err = buffered.Flush()
	}
	buffered = bufio.Writer{} // if the machine has kept it, Reset gives it memory of its own
	buffers.Put(owner)
	return err
}

// State returns a snapshot of m.
func State(m Snapshotter) ([]byte, error) {
	write, err := m.Snapshot()
	if err != nil {
		return nil, err
	}
	var state bytes.Buffer
	err = WriteBuffered(write, &state)
	return state.Bytes(), err
}

// StateBefore calls Snapshot, then apply, and only then the function that writes the snapshot. It
// calls apply also if Snapshot fails.
//
// Snapshot may hold a lock until the snapshot is written. So if apply has not returned after another
// goroutine has yielded the given number of times, that goroutine writes the snapshot. A timer would
// not do, because virtual time stands still while apply waits for a mutex.
func StateBefore(m Snapshotter, yields int, apply func()) ([]byte, error) {
	write, err := m.Snapshot()
	if err != nil {
		apply()
		return nil, err
	}
	var state bytes.Buffer
	var claimed atomic.Bool
	written := make(chan error, 1)
	writeOnce := func() {
		if !claimed.Swap(true) {
			written <- WriteBuffered(write, &state)
		}
	}
	go func() {
		for i := 0; i < yields && !claimed.Load(); i++ {
			runtime.Gosched()
		}
		writeOnce()
	}()
	apply()
	writeOnce()
	err = <-written
	return state.Bytes(), err
}

// StateWithOtherData returns a snapshot of m while the given data of commands is changed. It differs
// from other snapshots if m has kept the data.
func StateWithOtherData(m Snapshotter, data ...[]byte) ([]byte, error) {
	flip := func() {
		for _, d := range data {
			for i := range d {
				d[i] ^= 1
			}
		}
	}
	flip()
	defer flip()
	return State(m)
}

// A Comparer compares the snapshots and results of one kind of state machine. If it has seen such a
// machine write one state in two orders, as gob does with a map, it ignores the order of bytes. The
// zero value is ready, and is safe for concurrent use.
type Comparer struct{ unsorted atomic.Bool }

// Unsorted reports whether c ignores the order of bytes.
func (c *Comparer) Unsorted() bool { return c.unsorted.Load() }

// Same reports whether a and b can be the same state or result. It may take snapshots of m.
func (c *Comparer) Same(m Snapshotter, a, b []byte) bool {
	if Equal(a, b) {
		return true
	}
	if !Similar(a, b) {
		return false
	}
	if !c.Unsorted() && varies(m) {
		c.unsorted.Store(true)
	}
	return c.Unsorted()
}

// varies reports whether snapshots of the present state differ. A map with two keys has the same
// order in seven cases of eight, so it takes many.
func varies(m Snapshotter) bool {
	first, err := State(m)
	for i := 0; i < 200 && err == nil; i++ {
		var next []byte
		if next, err = State(m); err == nil && !bytes.Equal(first, next) {
			return true
		}
	}
	return false
}

// Equal is like bytes.Equal, but JSON's null equals an empty map, list or string. Restore often
// turns one into the other, which does no harm.
func Equal(a, b []byte) bool { return bytes.Equal(a, b) || bytes.Equal(emptyAsNull(a), emptyAsNull(b)) }

// Similar is like Equal, but ignores the order of the bytes.
func Similar(a, b []byte) bool {
	return countBytes(a) == countBytes(b) || countBytes(emptyAsNull(a)) == countBytes(emptyAsNull(b))
}

func emptyAsNull(data []byte) []byte {
	return []byte(strings.NewReplacer("{}", "null", "[]", "null", `""`, "null").Replace(string(data)))
}

func countBytes(data []byte) (counts [256]int) {
	for _, b := range data {
		counts[b]++
	}
	return counts
}
