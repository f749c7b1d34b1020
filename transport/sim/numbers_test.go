package sim

import (
	"context"
	"testing"
	"time"

	"github.com/parley-go/parley/internal/testkit/extremes"
)

func TestEveryAcceptedNumberWorks(t *testing.T) {
	extremes.Subject[Config]{
		Bases: []Config{{Seed: 1, Faults: Faults{Delay: Constant(time.Microsecond)}, Uneven: &Uneven{}}},
		Accepts: func(c Config) bool {
			_, err := c.withDefaults()
			return err == nil
		},
		Work: func(t *testing.T, c Config) (answered int) {
			Run(t, c, func(w *World) {
				a, b := w.Join("a"), w.Join("b")
				b.Serve("echo", func(_ context.Context, _ string, request []byte) ([]byte, error) { return request, nil })
				ctx, cancel := context.WithTimeout(context.Background(), 900*time.Microsecond) // within the shortest Limit
				defer cancel()
				if _, err := a.Call(ctx, "b", "echo", []byte("hi")); err == nil {
					answered++
				}
			})
			return answered
		},
		NotLimits: []string{"Seed", "Faults.Drop", "Faults.Reorder"},
	}.Try(t)
}
