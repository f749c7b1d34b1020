package ring_test

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/ring"
)

func TestNamesWithWhiteSpaceAreRefused(t *testing.T) {
	r, err := ring.New(ring.Config{}, ring.Node{Name: "in the middle", Zone: "eu\n"}, ring.Node{Name: "a", Zone: "eu\n"})
	require.NoError(t, err)
	for _, name := range []string{" b", "b\r\n", "\uFEFFb", "\u00A0"} {
		node := ring.Node{Name: name}
		_, newErr := ring.New(ring.Config{}, node)
		_, rendezvousErr := ring.NewWeightedRendezvous(node)
		for _, err := range []error{newErr, rendezvousErr, r.Add(node), r.Set(node)} {
			require.ErrorIs(t, err, ring.ErrInvalid)
			require.ErrorContains(t, err, fmt.Sprintf("%q", name))
		}
	}
	require.ErrorContains(t, r.Add(ring.Node{Name: "b", Zone: "eu"}), "only in white space")
	require.Equal(t, 2, r.Len())

	r, err = ring.New(ring.Config{DisableSpaceCheck: true}, ring.Node{Name: " a", Zone: "eu"})
	require.NoError(t, err)
	require.NoError(t, r.Add(ring.Node{Name: " b", Zone: " eu"}))
}

func TestEditedAssignmentsAreChecked(t *testing.T) {
	for name, newStorable := range storables() {
		s := newStorable(map[string]string{"old": "a"})
		require.ErrorIs(t, json.Unmarshal([]byte(`{"m": "a", "\u006d": "b"}`), s), ring.ErrDuplicate, name)
		require.ErrorContains(t, json.Unmarshal([]byte("{\"caf\xe9\": \"a\"}"), s), "UTF-8", name)
		owner, _ := s.Owner("old")
		require.Equal(t, "a", owner)
	}
	require.ErrorContains(t, json.Unmarshal([]byte(`{"tenant:1": null}`), new(ring.Directory)), `"tenant:1" is null`)

	var ranges ring.Range
	require.NoError(t, json.Unmarshal([]byte(`{"": "a", "m": null}`), &ranges))
	_, ok := ranges.Owner("z")
	require.False(t, ok)
}

func FuzzDirectoryUnmarshalJSON(f *testing.F) {
	f.Add([]byte(`{"a": "b", "c": ""}`))
	f.Fuzz(func(t *testing.T, data []byte) {
		var d, again ring.Directory
		if err := d.UnmarshalJSON(data); err != nil {
			require.ErrorIs(t, err, ring.ErrCorrupt)
			return
		}
		saved, err := d.MarshalJSON()
		require.NoError(t, err)
		require.NoError(t, again.UnmarshalJSON(saved))
		require.Equal(t, d.String(), again.String())
	})
}
