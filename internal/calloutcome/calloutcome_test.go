package calloutcome_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/calloutcome"
	"github.com/parley-go/parley/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestContextErrorRecognizesTheMark(t *testing.T) {
	dropped := calloutcome.New("dropped")
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(dropped)
	err := transport.ContextError(ctx)
	require.NotErrorIs(t, err, dropped)
	require.EqualError(t, err, "context canceled after another call has failed (dropped)")
}
