package main

import (
	"context"
	"strings"
	"time"

	"github.com/parley-go/parley/quorum"
)

// The commands of -mode ap that Redis does not have.

// withQuorumStore turns a function that uses the store of -mode ap into a command.
func withQuorumStore(run func(r *request, s *quorumStore) error) func(r *request) error {
	return func(r *request) error {
		s, ok := r.store.(*quorumStore)
		if !ok {
			return replyError("ERR this command needs -mode ap")
		}
		return run(r, s)
	}
}

// changeTimeout is the time limit of NODES. Moving data takes longer than other commands.
const changeTimeout = 10 * time.Minute

func nodesAdd(r *request, s *quorumStore) error    { return changeNodes(r, s, true) }
func nodesRemove(r *request, s *quorumStore) error { return changeNodes(r, s, false) }

// changeNodes replies with the new list of nodes when the data has moved.
func changeNodes(r *request, s *quorumStore, add bool) error {
	ctx, cancel := context.WithTimeout(r.client.ctx, changeTimeout)
	defer cancel()
	names, err := s.setMember(ctx, string(r.args[0]), add)
	if err != nil {
		return err
	}
	r.replyString(strings.Join(names, ","))
	return nil
}

// backup replies with the path of a new copy of this node's data.
func backup(r *request, s *quorumStore) error {
	if s.data == nil {
		return replyError("ERR this node was started without -data")
	}
	path, err := s.data.backup()
	if err != nil {
		return err
	}
	r.replyString(path)
	return nil
}

// sessionStart begins a session for this connection, or continues the one of a token.
func sessionStart(r *request, s *quorumStore) error {
	session := new(quorum.Session)
	if len(r.args) > 0 {
		if err := session.UnmarshalText(r.args[0]); err != nil {
			return err
		}
	}
	r.client.store = s.withSession(session)
	r.replyOK()
	return nil
}

// sessionEnd replies with the token of the session. Reads are linearizable again after it.
func sessionEnd(r *request, s *quorumStore) error {
	if s.session == nil {
		return replyError("ERR SESSION END without SESSION START")
	}
	token, err := s.session.MarshalText()
	if err != nil {
		return err
	}
	r.client.store = nil
	r.replyBytes(token)
	return nil
}
