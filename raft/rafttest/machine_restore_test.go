package rafttest

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/raft"
)

// A booking asks for a seat. It has the time of the handler, so Apply needs no clock.
type booking struct {
	Seat int
	At   int64
}

type seatsState struct {
	HeldUntil map[int]int64
	Bookings  int
	Limit     int
}

// A seats machine holds a seat for an hour.
type seats struct {
	state       seatsState
	refuses     bool              // a booking of a seat that is held; otherwise no result depends on a hold
	afterDecode func(*seatsState) // the end of Restore
}

func (s *seats) Apply(commands []raft.Command) error {
	for i, c := range commands {
		var b booking
		if err := json.Unmarshal(c.Data, &b); err != nil {
			return err
		}
		if !s.refuses || s.state.HeldUntil[b.Seat] <= b.At {
			s.state.HeldUntil[b.Seat] = b.At + 3600
			s.state.Bookings++
		}
		commands[i].Result = fmt.Append(nil, s.state.Bookings)
	}
	return nil
}

func (s *seats) Snapshot() (func(io.Writer) error, error) {
	data, err := json.Marshal(s.state)
	return func(w io.Writer) error { _, err := w.Write(data); return err }, err
}

func (s *seats) Restore(r io.Reader) error {
	s.state = seatsState{}
	err := json.NewDecoder(r).Decode(&s.state)
	s.afterDecode(&s.state)
	return err
}

func seatsWith(refuses bool, afterDecode func(*seatsState)) Machine[*seats] {
	return Machine[*seats]{
		New: func() *seats { return &seats{seatsState{HeldUntil: map[int]int64{}}, refuses, afterDecode} },
		Command: func(r *rand.Rand) []byte {
			data, _ := json.Marshal(booking{r.IntN(3), time.Now().Unix()})
			return data
		},
	}
}

func dropExpired(state *seatsState) {
	maps.DeleteFunc(state.HeldUntil, func(_ int, until int64) bool { return until <= time.Now().Unix() })
}

func TestRestoreWhoseClockChangesAResultIsFound(t *testing.T) {
	failure := seatsWith(true, dropExpired).search(t, 1)
	require.Contains(t, failure, "Does Restore use a clock?")
	require.NotContains(t, failure, "\n  9  ", "the failure has many commands")
}

func TestRestoreThatChangesNoResultPassesWithANote(t *testing.T) {
	keep := func(*seatsState) {}
	readsAsAClient := seatsWith(true, keep)
	readsAsAClient.Check = func(s *seats) error {
		for seat, until := range s.state.HeldUntil {
			if until <= time.Now().Unix() {
				return fmt.Errorf("seat %d is free", seat)
			}
		}
		return nil
	}
	for _, test := range []struct {
		name    string
		machine Machine[*seats]
		notes   []string
	}{
		{"it changes nothing", seatsWith(true, keep), nil},
		{"only Check reads the clock", readsAsAClient, nil},
		{"it drops expired items", seatsWith(false, dropExpired), []string{noteLateRestore}},
		{"it fills in a default", seatsWith(true, func(s *seatsState) { s.Limit = 100 }), []string{noteEmptyState}},
	} {
		t.Run(test.name, func(t *testing.T) {
			v := &verifier[*seats]{Machine: test.machine, t: t}
			steps := test.machine.draw(t, rand.New(rand.NewPCG(1, 0)))
			require.NoError(t, v.withMachine(0, v.learnEmptyState))
			require.NoError(t, v.verify(steps[:10], 1))
			require.Equal(t, test.notes, v.notes())
		})
	}
}
