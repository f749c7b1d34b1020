package statecheck

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestNullEqualsOnlyWhatIsEmpty(t *testing.T) {
	require.True(t, Equal([]byte(`{"a":null,"b":null}`), []byte(`{"a":{},"b":[]}`)))
	require.False(t, Equal([]byte(`{"a":null}`), []byte(`{"a":[0]}`)))
}

func TestDifferenceShowsTextAndQuotesTheRest(t *testing.T) {
	require.Equal(t, "  want: ab\n  got:  \"a\\x00\"", new(Comparer).Difference("want", []byte("ab"), "got", []byte("a\x00")))
}
