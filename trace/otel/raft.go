package tracing

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"
)

// A Proposer applies commands. *raft.Node and *raft.Session are Proposers.
type Proposer interface {
	// Propose applies a command, and returns the result of the state machine.
	Propose(ctx context.Context, command []byte) (result []byte, err error)
}

// Proposals returns a Proposer that works like p, with a span "propose <group>" for each command that
// belongs to a trace. The span lasts until the command is committed and applied. If the node uses
// Transport, the call that forwards the command to the leader is a child of this span.
func Proposals(group string, p Proposer) Proposer { return &proposer{"propose " + group, p} }

type proposer struct {
	spanName string
	next     Proposer
}

func (p *proposer) Propose(ctx context.Context, command []byte) (result []byte, err error) {
	ctx, span := start(ctx, p.spanName, trace.SpanKindInternal, attribute.Int("parley.raft.command.size", len(command)))
	return run(ctx, span, func() ([]byte, error) { return p.next.Propose(ctx, command) })
}
