package lease

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/parley-go/parley/raft/internal/codec"
	"github.com/parley-go/parley/transport"
)

// appendSnapshot appends the whole state.
func (s *state) appendSnapshot(b []byte) []byte {
	b = append(b, s.format)
	b = binary.AppendUvarint(b, s.index)
	b = binary.AppendUvarint(b, s.epoch)
	b = binary.AppendUvarint(b, uint64(len(s.sessions)))
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		b = binary.AppendUvarint(b, id)
		b = appendString(b, s.sessions[id].node)
		b = binary.AppendUvarint(b, s.sessions[id].lastBatch)
	}
	b = binary.AppendUvarint(b, uint64(len(s.queues)))
	for _, name := range slices.Sorted(maps.Keys(s.queues)) {
		b = appendString(b, name)
		b = binary.AppendUvarint(b, uint64(len(s.queues[name])))
		for _, r := range s.queues[name] {
			b = binary.AppendUvarint(b, r.session.id)
			b = binary.AppendUvarint(b, r.number)
			b = binary.AppendUvarint(b, uint64(r.token))
		}
	}
	if s.format >= format2 {
		b = binary.AppendUvarint(b, uint64(len(s.jobs)))
		for _, name := range slices.Sorted(maps.Keys(s.jobs)) {
			b = binary.AppendUvarint(appendString(b, name), uint64(s.jobs[name].slot))
			b = binary.AppendUvarint(b, s.jobs[name].index)
		}
	}
	return b
}

// decodeSnapshot returns the state that appendSnapshot has written.
func decodeSnapshot(b []byte) (*state, error) {
	r := codec.Reader{Rest: b}
	format, err := readFormat(&r, "snapshot")
	if err != nil {
		return nil, err
	}
	s := newState()
	s.format = format
	s.index, s.epoch = r.Uvarint(), r.Uvarint()
	for n := readCount(&r, MaxSessions); n > 0; n-- {
		id := r.Uvarint()
		s.sessions[id] = &session{id: id, node: string(r.Bytes(transport.MaxName)), lastBatch: r.Uvarint(), requests: map[uint64]*request{}}
	}
	for n := readCount(&r, MaxLeases); n > 0; n-- {
		name := string(r.Bytes(MaxName))
		for n := readCount(&r, MaxLeases); n > 0; n-- {
			owner := s.sessions[r.Uvarint()]
			if owner == nil {
				r.Fail()
				break
			}
			q := &request{session: owner, number: r.Uvarint(), name: name, token: Token(r.Uvarint())}
			owner.requests[q.number] = q
			s.queues[name] = append(s.queues[name], q)
			s.requests++
		}
	}
	if format >= format2 {
		for n := readCount(&r, maxJobs); n > 0; n-- {
			name := string(r.Bytes(MaxName))
			s.jobs[name] = finishedSlot{int64(r.Uvarint()), r.Uvarint()}
		}
	}
	return s, checkFullyRead(&r, "snapshot")
}
