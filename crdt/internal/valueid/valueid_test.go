package valueid

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCutSplitsOnlyWhatAddHasJoined(t *testing.T) {
	replica, id, found := Cut(Add("a#1", 1<<63))
	require.True(t, found)
	require.Equal(t, "a#1", replica)
	require.Equal(t, "gAAAAAA", id)

	for _, name := range []string{"", "a#1", "a~1234567", "a#1#1234567", "a#1~123#567"} {
		replica, _, found := Cut(name)
		require.False(t, found, name)
		require.Equal(t, name, replica)
	}
}
