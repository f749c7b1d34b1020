package pbft

import (
	"bytes"
	"slices"

	"github.com/parley-go/parley/internal/codec"
	"github.com/parley-go/parley/pbft/internal/core"
)

// maxSessions is the limit for each key, so that no client can evict the sessions of another.
const maxSessions = 64

// A session has the last request of one Client, which sends one at a time.
type session struct {
	id, seq uint64
	request core.Digest
	reply   reply
	root    core.Digest // of the results of the batch
}

type keySessions struct {
	key publicKey
	// evicted is the last batch in which an evicted session was used. All applied requests of
	// such sessions were signed before it, and so nobody can replay them.
	evicted  uint64
	sessions []*session // in the order of their last use
}

// A sessionTable is a part of the replicated state. It is sorted by key.
type sessionTable []keySessions

type requestState uint8

const (
	fresh      requestState = iota
	applied                 // it is the last request of its session
	superseded              // the session has applied a later request, or another one in its place
	expired                 // it may belong to an evicted session
)

func (t sessionTable) search(key publicKey) (int, bool) {
	return slices.BinarySearchFunc(t, key, func(k keySessions, key publicKey) int { return bytes.Compare(k.key[:], key[:]) })
}

// lookup also returns the session, if the request is applied.
func (t sessionTable) lookup(r *request) (requestState, *session) {
	i, found := t.search(r.key)
	if !found {
		return fresh, nil
	}
	for _, s := range t[i].sessions {
		switch {
		case s.id != r.session:
		case s.request == r.id:
			return applied, s
		case s.seq >= r.seq:
			return superseded, nil
		default:
			return fresh, nil
		}
	}
	if r.after >= t[i].evicted {
		return fresh, nil
	}
	return expired, nil
}

// begin makes a fresh request the last one of its session. The caller completes the reply.
func (t *sessionTable) begin(r *request, number uint64) *session {
	i, found := t.search(r.key)
	if !found {
		*t = slices.Insert(*t, i, keySessions{key: r.key})
	}
	k := &(*t)[i]
	k.sessions = slices.DeleteFunc(k.sessions, func(s *session) bool { return s.id == r.session })
	if len(k.sessions) == maxSessions {
		k.evicted = k.sessions[0].reply.number
		k.sessions = slices.Delete(k.sessions, 0, 1)
	}
	s := &session{id: r.session, seq: r.seq, request: r.id, reply: reply{number: number}}
	k.sessions = append(k.sessions, s)
	return s
}

// expiredSession returns a session whose reply says that the result of the request is not known.
func expiredSession(id core.Digest, number uint64) *session {
	s := &session{request: id, reply: reply{expired: true, number: number}}
	s.root = requestTree(&request{id: id}, &s.reply).root()
	return s
}

// withoutReplies returns a copy in which the replies up to a batch have expired. Their requests
// still count as applied.
func (t sessionTable) withoutReplies(upTo uint64) sessionTable {
	table := slices.Clone(t)
	for i := range table {
		sessions := slices.Clone(table[i].sessions)
		for j, s := range sessions {
			if s.reply.number <= upTo && !s.reply.expired {
				sessions[j] = expiredSession(s.request, s.reply.number)
				sessions[j].id, sessions[j].seq = s.id, s.seq
			}
		}
		table[i].sessions = sessions
	}
	return table
}

// announcedVersion returns the version of snapshots in the last startup request of a member, or 1.
func (t sessionTable) announcedVersion(key publicKey) uint64 {
	i, found := t.search(key)
	if !found {
		return 1
	}
	for _, s := range slices.Backward(t[i].sessions) {
		switch {
		case s.seq == 0:
			return 1
		case s.seq > announcement:
			return s.seq - announcement
		}
	}
	return 1
}

func (t *sessionTable) code(c *codec.Codec) {
	for i := range codec.Len(c, (*[]keySessions)(t), len(c.Data)/len(publicKey{})) {
		k := &(*t)[i]
		core.Array(c, k.key[:])
		codec.Int(c, &k.evicted)
		for j := range codec.Len(c, &k.sessions, maxSessions) {
			if c.Decoding {
				k.sessions[j] = new(session)
			}
			k.sessions[j].code(c)
		}
	}
}

func (s *session) code(c *codec.Codec) {
	codec.Fixed(c, &s.id)
	codec.Int(c, &s.seq)
	core.Array(c, s.request[:])
	s.reply.code(c)
	core.Array(c, s.root[:])
}
