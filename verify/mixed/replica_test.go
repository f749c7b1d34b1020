package mixed

import (
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/crdt"
	"github.com/parley-go/parley/vclock"
)

var (
	released = flag.String("released-replica", "", "the `binary` of these tests, built against a release")
	serves   = flag.Bool("serve", false, "answer the requests of another process, and run no test")

	servesTable = flag.Bool("serve-table", false, "like -serve, for the requests about a table")
)

func TestMain(m *testing.M) {
	flag.Parse()
	var err error
	switch {
	case *serves:
		err = serve(apply)
	case *servesTable:
		err = serve(new(tableMachine).handle)
	default:
		goleak.VerifyTestMain(m) // it ends the process
	}
	if !errors.Is(err, io.EOF) {
		log.Fatal(err)
	}
}

type register = *crdt.LWWRegister[string]

type action int

const (
	set action = iota
	remove
	merge
	since
)

// A write is what a register shows.
type write struct {
	Stamp vclock.Stamp
	Value string
}

// A request asks a release to load a map of registers, apply one action, and save the map.
type request struct {
	Replica string
	State   []byte // nil for an empty map
	Action  action
	Key     string // for set and remove
	Write   write  // for set
	Other   []byte // the state or delta for merge, and the peer's state for since
}

type result struct {
	State, Delta []byte
	Shown        map[string]write
}

// apply handles a request with the release that this binary was built against.
func apply(q request) (r result, err error) {
	m, err := load(q.Replica, q.State)
	if err != nil {
		return r, err
	}
	other, err := load("", q.Other)
	if err != nil {
		return r, err
	}
	delta := other
	switch q.Action {
	case set:
		delta = m.Update(q.Key, func(r register) { r.Set(q.Write.Stamp, q.Write.Value) })
	case remove:
		delta = m.Remove(q.Key)
	case merge:
		m.Merge(other)
	case since:
		delta = m.Since(other.Seen())
	}
	r.Shown = map[string]write{}
	for key, held := range m.All() {
		value, _ := held.Get()
		r.Shown[key] = write{held.Stamp(), value}
	}
	if r.State, err = m.MarshalBinary(); err != nil {
		return r, err
	}
	r.Delta, err = delta.MarshalBinary()
	return r, err
}

func load(replica string, saved []byte) (*crdt.ORMap[string, register], error) {
	m := crdt.NewORMap[string, register](replica)
	if saved == nil {
		return m, nil
	}
	if err := m.UnmarshalBinary(saved); err != nil {
		return nil, fmt.Errorf("load %x: %w", saved, err)
	}
	return m, nil
}

func serve[Request, Result any](handle func(Request) (Result, error)) error {
	requests, results := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var q Request
		if err := requests.Decode(&q); err != nil {
			return err
		}
		r, err := handle(q)
		if err != nil {
			return err
		}
		if err := results.Encode(r); err != nil {
			return err
		}
	}
}

// A release handles requests.
type release func(*testing.T, request) result

func checkout(t *testing.T, q request) result {
	r, err := apply(q)
	require.NoError(t, err)
	return r
}

func startReleased(t *testing.T) release { return startServing[request, result](t, "-serve") }

// startServing starts the release with a flag, and returns a function that sends it a request.
func startServing[Request, Result any](t *testing.T, mode string) func(*testing.T, Request) Result {
	if *released == "" {
		t.Skip("needs the flag -released-replica")
	}
	process := exec.Command(*released, mode)
	process.Stderr = os.Stderr
	stdin, err := process.StdinPipe()
	require.NoError(t, err)
	stdout, err := process.StdoutPipe()
	require.NoError(t, err)
	require.NoError(t, process.Start())
	t.Cleanup(func() { require.NoError(t, errors.Join(stdin.Close(), process.Wait())) })
	requests, results := gob.NewEncoder(stdin), gob.NewDecoder(stdout)
	return func(t *testing.T, q Request) (r Result) {
		require.NoError(t, requests.Encode(q))
		require.NoError(t, results.Decode(&r))
		return r
	}
}
