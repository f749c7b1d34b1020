package reserved

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestDueDoesNotOverflow(t *testing.T) {
	for value, want := range map[string]int64{
		"": 0, "tomorrow": 0, "1970-01-01T01:00:01.5+01:00": 1.5e9,
		"9999-01-01T00:00:00Z": math.MaxInt64, "0001-01-01T00:00:00Z": math.MinInt64,
	} {
		require.Equal(t, want, Due(value), value)
	}
}
