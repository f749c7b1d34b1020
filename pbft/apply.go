package pbft

import (
	"bytes"
	"fmt"

	"github.com/parley-go/parley/pbft/internal/core"
	"github.com/parley-go/parley/raft"
)

// Results of up to smallResult bytes are always kept. The larger ones of a request share
// largeResults bytes, so that a reply fits into one message.
const (
	smallResult  = 1 << 10
	largeResults = 2 << 20
)

// apply applies a decided batch, and answers the clients that wait for it.
func (n *Node) apply(decision *core.Message) error {
	b, err := decodeBatch(decision.Batch.Data)
	if err != nil {
		return fmt.Errorf("batch %d: %w", decision.Number, err)
	}
	requests, sessions := n.pool.begin(b, decision.Number)
	var commands []raft.Command
	for i, r := range requests {
		sessions[i].reply.first = n.totals.operations + 1
		for _, o := range r.operations {
			if n.totals.operations++; !o.query {
				commands = append(commands, raft.Command{Index: n.totals.operations, Data: o.data, InSession: true})
			}
		}
	}
	if len(commands) > 0 {
		n.watch.begin("StateMachine.Apply")
		err := n.config.StateMachine.Apply(commands)
		if n.watch.end(); err != nil {
			return fmt.Errorf("applying batch %d: %w", decision.Number, err)
		}
	}
	if len(requests) > 0 {
		n.completeReplies(requests, sessions, commands)
	}
	if n.ctx.Err() != nil {
		return ErrClosed // a query may have ended early, so the results must not be signed
	}
	n.totals.bytes += uint64(len(decision.Batch.Data))
	if n.checkpointIsDue(decision, n.totals.bytes) {
		n.endPeriod(decision.Number)
	}
	n.archive.add(decision)
	n.count(&n.stats.Batches, 1)
	n.overload.RecordProgress()
	n.count(&n.stats.Commands, len(commands))
	n.pool.finish(decision.Number, n.pool.sessions)
	return nil
}

// completeReplies runs the queries, and puts results and their proofs into the sessions.
func (n *Node) completeReplies(requests batch, sessions []*session, commands []raft.Command) {
	roots := make([]core.Digest, len(requests))
	for i, r := range requests {
		results, room := make([]result, len(r.operations)), largeResults
		for j, o := range r.operations {
			if o.query {
				results[j] = n.query(o.data)
			} else {
				results[j].data, commands = commands[0].Result, commands[1:]
			}
			if size := len(results[j].data); size > max(smallResult, room) {
				results[j] = result{outcome: dropped}
			} else if size > smallResult {
				room -= size
			}
		}
		sessions[i].reply.results = results
		roots[i] = requestTree(&r, &sessions[i].reply).root()
	}
	t := newTree(roots)
	for i, s := range sessions {
		s.reply.path, s.root = t.path(i), t.root()
	}
}

// query survives a panic, because the query is in the log and would end every member at every
// start. The result has a fixed text, because the value of the panic may differ between members.
func (n *Node) query(query []byte) (r result) {
	querier, ok := n.config.StateMachine.(raft.Querier)
	if !ok {
		return result{failed, []byte("the StateMachine is no raft.Querier")}
	}
	n.watch.begin("StateMachine.Query")
	defer n.watch.end()
	defer func() {
		value := recover()
		if value != nil {
			n.queryPanic.set(fmt.Errorf("StateMachine.Query has panicked: %v", value))
			r = result{failed, []byte("the StateMachine has panicked")}
		}
	}()
	answer, err := querier.Query(n.ctx, bytes.Clone(query))
	if err != nil {
		return result{failed, []byte(err.Error())}
	}
	return result{data: bytes.Clone(answer)}
}
