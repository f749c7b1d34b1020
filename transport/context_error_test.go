package transport_test

import (
	"context"
	"io"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

func TestContextErrorMatchesErrorAndCause(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(io.EOF)
	require.ErrorIs(t, transport.ContextError(ctx), context.Canceled)
	require.ErrorIs(t, transport.ContextError(ctx), io.EOF)
}
