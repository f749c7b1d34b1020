package saturate_test

import (
	"math"
	"math/big"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/saturate"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestResultsAreExactOrTheLargestNumber(t *testing.T) {
	want := func(exact *big.Int) int64 {
		if exact.IsInt64() {
			return exact.Int64()
		}
		return math.MaxInt64
	}
	values := []int64{0, 1, 2, 3, 1 << 31, 1 << 32, math.MaxInt64 / 3, 1<<62 - 1, 1 << 62, math.MaxInt64 - 1, math.MaxInt64}
	for _, a := range values {
		for _, b := range values {
			require.Equal(t, want(new(big.Int).Add(big.NewInt(a), big.NewInt(b))), saturate.Add(a, b))
			require.Equal(t, want(new(big.Int).Mul(big.NewInt(a), big.NewInt(b))), saturate.Mul(a, b))
			require.Equal(t, b-a, saturate.Add(-a, b))
		}
	}
}
