package jetstream

import (
	"context"
	"testing"

	"github.com/nats-io/nats.go"
	js "github.com/nats-io/nats.go/jetstream"
	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

func TestMissingStreamDoesNotMatchInAnotherCall(t *testing.T) {
	reply := &nats.Msg{Data: []byte(`{"error":{"code":404,"err_code":10059}}`)}
	cause := decodeReply(nats.NewMsg("subject"), reply, nil)
	require.ErrorIs(t, cause, js.ErrStreamNotFound)

	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(cause)
	require.NotErrorIs(t, transport.ContextError(ctx), js.ErrStreamNotFound)
	require.NotErrorAs(t, transport.ContextError(ctx), new(*js.APIError))
}
