package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"sync"

	"github.com/parley-go/parley/raft"
)

// A store is the state machine of a shard. The group "state" has one too, for the list of the nodes.
type store struct {
	mu     sync.Mutex
	values map[string]string
}

func newStore() *store { return &store{values: map[string]string{}} }

// A put is the only command. An empty value deletes the key.
type put struct {
	Key   string  `json:"key"`
	Value string  `json:"value"`
	If    *string `json:"if,omitempty"` // the command does nothing unless the key has this value
}

func (p put) encode() []byte {
	data, _ := json.Marshal(p) // cannot fail for strings
	return data
}

// decodePut refuses unknown fields, because a newer version would give the command another effect.
func decodePut(data []byte) (p put, err error) {
	if !json.Valid(data) { // a Decoder would ignore what follows the first value
		return p, errors.New("the command is not valid JSON")
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.DisallowUnknownFields()
	err = decoder.Decode(&p)
	return p, err
}

// checkCommand keeps commands out of the log for which Apply would fail.
func checkCommand(data []byte) error {
	_, err := decodePut(data)
	return err
}

// Apply implements raft.StateMachine.
func (s *store) Apply(commands []raft.Command) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, command := range commands {
		p, err := decodePut(command.Data)
		if err != nil {
			return err
		}
		switch {
		case p.If != nil && *p.If != s.values[p.Key]:
		case p.Value == "":
			delete(s.values, p.Key)
		default:
			s.values[p.Key] = p.Value
		}
	}
	return nil
}

// Query implements raft.Querier, so that nodes without a copy can read.
func (s *store) Query(_ context.Context, key []byte) ([]byte, error) {
	return []byte(s.get(string(key))), nil
}

// Snapshot implements raft.StateMachine.
func (s *store) Snapshot() (write func(io.Writer) error, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	values := maps.Clone(s.values)
	return func(w io.Writer) error { return json.NewEncoder(w).Encode(values) }, nil
}

// Restore implements raft.StateMachine.
func (s *store) Restore(r io.Reader) error {
	values := map[string]string{}
	if err := json.NewDecoder(r).Decode(&values); err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values = values
	return nil
}

func (s *store) get(key string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[key]
}

func (s *store) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.values)
}
