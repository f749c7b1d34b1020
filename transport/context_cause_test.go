package transport_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/transport"
)

func TestContextErrorOfEachEnd(t *testing.T) {
	cause := errors.New("the cause")
	type test struct {
		name string
		make func() (context.Context, context.CancelFunc)
		want []error
		text string
	}
	for _, tt := range []test{
		{
			name: "not ended",
			make: func() (context.Context, context.CancelFunc) { return context.WithCancel(t.Context()) },
		},
		{
			name: "cancelled",
			make: func() (context.Context, context.CancelFunc) {
				ctx, cancel := context.WithCancel(t.Context())
				cancel()
				return ctx, cancel
			},
			want: []error{context.Canceled},
			text: "context canceled",
		},
		{
			name: "cancelled with a cause",
			make: func() (context.Context, context.CancelFunc) {
				ctx, cancel := context.WithCancelCause(t.Context())
				cancel(cause)
				return ctx, func() {}
			},
			want: []error{context.Canceled, cause},
			text: "context canceled: the cause",
		},
		{
			name: "cancelled with a cause that says so itself",
			make: func() (context.Context, context.CancelFunc) {
				ctx, cancel := context.WithCancelCause(t.Context())
				cancel(fmt.Errorf("shutting down: %w", context.Canceled))
				return ctx, func() {}
			},
			want: []error{context.Canceled},
			text: "shutting down: context canceled",
		},
		{
			name: "out of time",
			make: func() (context.Context, context.CancelFunc) {
				return context.WithTimeout(t.Context(), -time.Second)
			},
			want: []error{context.DeadlineExceeded},
			text: "context deadline exceeded",
		},
		{
			name: "out of time with a cause",
			make: func() (context.Context, context.CancelFunc) {
				return context.WithTimeoutCause(t.Context(), -time.Second, cause)
			},
			want: []error{context.DeadlineExceeded, cause},
			text: "context deadline exceeded: the cause",
		},
		{
			name: "a child of one cancelled with a cause",
			make: func() (context.Context, context.CancelFunc) {
				parent, cancel := context.WithCancelCause(t.Context())
				cancel(cause)
				return context.WithTimeout(parent, time.Hour)
			},
			want: []error{context.Canceled, cause},
			text: "context canceled: the cause",
		},
	} {
		t.Run(tt.name, func(t *testing.T) {
			ctx, cancel := tt.make()
			defer cancel()
			err := transport.ContextError(ctx)
			if tt.want == nil {
				require.NoError(t, err)
				return
			}
			for _, want := range tt.want {
				require.ErrorIs(t, err, want)
			}
			require.EqualError(t, err, tt.text)
		})
	}
}
