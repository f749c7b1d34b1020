package replicate

import (
	"encoding"
	"fmt"
)

// problems lists the values that a node cannot decode.
type problems struct {
	// unreadable has values from the storage. The node keeps them as they are, for a program that
	// can decode them.
	unreadable map[string]error
	// refused has values for which a peer has sent such data. The node continues without the data,
	// so that one node with a wrong type cannot spoil a value everywhere. It tries again in every
	// comparison, the first of which follows its start.
	refused map[string]refusal
	// writers has the writers whose cursors include refused data.
	writers map[uint64]bool
}

type refusal struct {
	err        error
	from       string
	comparison uint64 // the number of comparisons that had begun
}

func newProblems() problems {
	return problems{map[string]error{}, map[string]refusal{}, map[uint64]bool{}}
}

func (p *problems) forget(name string) {
	delete(p.unreadable, name)
	p.forgetRefusal(name)
}

func (p *problems) forgetRefusal(name string) {
	if delete(p.refused, name); len(p.refused) == 0 {
		clear(p.writers)
	}
}

func (p *problems) hasRefused(from string) bool {
	for _, r := range p.refused {
		if r.from == from {
			return true
		}
	}
	return false
}

// checkDecodable decodes data into scratch. A deletion has no data.
func checkDecodable(scratch encoding.BinaryUnmarshaler, data []byte) error {
	if data == nil {
		return nil
	}
	return scratch.UnmarshalBinary(data)
}

// checkReadable returns an error if r would add to an unreadable value. The caller holds mu.
func (s *Store[S]) checkReadable(r record) error {
	if err := s.problems.unreadable[r.name]; err != nil && r.generation == s.table.get(r.name).generation {
		return err
	}
	return nil
}

// noteRefusal notes that the data of r was not merged. The caller holds mu.
func (s *Store[S]) noteRefusal(from string, r record, err error) {
	if r.generation < s.table.get(r.name).generation {
		return
	}
	s.problems.writers[r.writer] = true
	if _, listed := s.problems.refused[r.name]; listed || len(s.problems.refused) < s.config.MaxValues {
		if from != "" {
			err = fmt.Errorf("from %q: %w", from, err)
		}
		s.problems.refused[r.name] = refusal{err, from, s.stats.Comparisons}
	}
}

// whyMissing returns the error for a value of which this node has no part.
func (s *Store[S]) whyMissing(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r, ok := s.problems.refused[name]; ok {
		return fmt.Errorf("replicate: decoding %q: %w", name, r.err)
	}
	return fmt.Errorf("%w: %q", ErrNotFound, name)
}
