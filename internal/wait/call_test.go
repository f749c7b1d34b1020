package wait_test

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCall(t *testing.T) {
	failure := errors.New("failure")
	value, err := wait.Call(t.Context(), func() (int, error) { return 7, failure })
	require.Equal(t, 7, value)
	require.Equal(t, failure, err)

	ctx, cancel := context.WithCancel(t.Context())
	release := make(chan struct{})
	value, err = wait.Call(ctx, func() (int, error) {
		cancel()
		<-release
		return 7, nil
	})
	require.Zero(t, value)
	require.ErrorIs(t, err, context.Canceled)
	close(release)

	_, err = wait.Call(ctx, func() (int, error) { panic("the context has ended") })
	require.ErrorIs(t, err, context.Canceled)
}
