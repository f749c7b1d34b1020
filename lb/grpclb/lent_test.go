package grpclb_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/parley-go/parley/internal/testkit/lendtest"
	"github.com/parley-go/parley/lb/grpclb"
	"github.com/parley-go/parley/ratelimit"
)

// This is a row of the table in verify/keys.
func TestLimitKeepsNoKey(t *testing.T) {
	require.NoError(t, lendtest.Compare(func(l *lendtest.Lender) {
		limits, err := ratelimit.NewKeyed[string](ratelimit.KeyedConfig{Limit: ratelimit.Per(1, time.Hour)})
		require.NoError(t, err)
		limit := grpclb.LimitUnaryServer(limits, func(context.Context) string { return l.Text("user1") })
		for range 3 {
			_, err := limit(t.Context(), nil, new(grpc.UnaryServerInfo), func(context.Context, any) (any, error) { return nil, nil })
			l.Reuse()
			l.Note(status.Code(err))
		}
	}))
}
