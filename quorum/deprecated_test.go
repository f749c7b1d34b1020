package quorum

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestDeprecatedNames(t *testing.T) {
	require.ErrorIs(t, ErrRestarted, ErrSuperseded)
	require.True(t, PeerStatus{KnowsIncarnation: true}.withDeprecatedFields().Met)
	require.Equal(t, Stats{ReadRepairs: 1, Repaired: 1, WriteBacks: 2, WrittenBack: 2}, Stats{ReadRepairs: 1, WriteBacks: 2}.withDeprecatedFields())
}

func TestVersionsInJSONStayReadable(t *testing.T) {
	want := Version{Time: 300, Logical: 2, Node: "ab", Nonce: 7}
	for _, release := range []string{"release1", "release2"} {
		data, err := os.ReadFile("testdata/" + release + "/version.json")
		require.NoError(t, err)
		var got Version
		require.NoError(t, json.Unmarshal(data, &got))
		require.Zero(t, got.Compare(want))
		require.Equal(t, want.String(), got.String())
		binary, err := got.MarshalBinary()
		require.NoError(t, err)
		require.NoError(t, got.UnmarshalBinary(binary))
		require.Equal(t, want, got)
		if release == "release2" {
			written, err := json.Marshal(want)
			require.NoError(t, err)
			require.JSONEq(t, string(data), string(written))
		}
	}
}
