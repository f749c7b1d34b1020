package lb_test

import (
	"context"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/lb"
)

var _ map[lb.Tried]bool // Tried is comparable

func TestDeprecatedEjectionFields(t *testing.T) {
	for ejection, result := range map[lb.EjectionConfig]error{{Latency: 3}: nil, {SuccessRate: 0.2}: io.EOF} {
		c := newClock()
		ejection.DisableConsecutive = true
		b := newBalancer(t, lb.Config{Policy: lb.RoundRobin{}, Now: c.now, Ejection: ejection}, backends(3)...)
		for range 400 {
			p := pick(t, b, lb.Request{})
			c.advance(time.Millisecond)
			if p.Backend().Name == "b0" {
				c.advance(100 * time.Millisecond)
				p.Done(result)
			} else {
				p.Done(nil)
			}
		}
		require.Equal(t, lb.Ejected, status(t, b, "b0").State, "%+v", ejection)
	}
}

func TestDeprecatedCheckResultFields(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBalancer(t, lb.Config{}, backends(1)...)
		checker, err := lb.StartChecker(b, lb.CheckConfig{Check: func(context.Context, lb.Backend) error { return nil }})
		require.NoError(t, err)
		defer checker.Close()
		time.Sleep(time.Minute)
		result := slices.Collect(checker.Results())[0]
		require.True(t, result.Well)
		require.Positive(t, result.InARow)
		require.Equal(t, result.Consecutive, result.InARow)
	})
}
