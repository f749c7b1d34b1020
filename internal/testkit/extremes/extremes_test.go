package extremes_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/testkit/extremes"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

type nested struct{ Share float64 }

type config struct {
	Name    string
	Size    int
	Wait    time.Duration
	Nested  *nested
	Weights map[string]uint8
}

func TestEveryFieldIsTriedAtItsBounds(t *testing.T) {
	base := config{Nested: &nested{}}
	var tried []config
	subject := extremes.Subject[config]{
		Bases: []config{base},
		Accepts: func(c config) bool {
			sizeOK := c.Size == 0 || c.Size >= 17 && c.Size <= 1000
			return sizeOK && c.Nested.Share >= 0 && c.Nested.Share <= 0.75
		},
		Work: func(_ *testing.T, c config) int {
			tried = append(tried, c)
			return 1
		},
	}
	subject.Try(t)

	require.Equal(t, []string{"Nested.Share", "Size", "Wait", "Weights"}, subject.Fields())
	require.Zero(t, base.Nested.Share)
	heaviest := map[string]uint8{extremes.MapKey: math.MaxUint8}
	require.Subset(t, tried, []config{
		{Nested: &nested{}, Size: 17},
		{Nested: &nested{}, Size: 1000},
		{Nested: &nested{}, Wait: math.MinInt64},
		{Nested: &nested{}, Wait: 1},
		{Nested: &nested{}, Wait: math.MaxInt64},
		{Nested: &nested{math.SmallestNonzeroFloat64}},
		{Nested: &nested{0.75}},
		{Nested: &nested{}, Weights: heaviest},
		{Nested: &nested{0.75}, Size: 1000, Wait: math.MaxInt64, Weights: heaviest},
	})
}
