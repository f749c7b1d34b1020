package table

import (
	"encoding/json"
	"errors"
	"math/big"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMessageHasTheJSONOfAnEvent(t *testing.T) {
	for name, e := range map[string]Event[int]{
		"no news":     {Cursor: "c"},
		"empty State": {State: map[string]int{}, Cursor: "c"},
		"State":       {State: map[string]int{"a": 0, "b": 2}, Revisions: map[string]string{"a": "r", "b": "s"}, Cursor: "c"},
		"Changes":     {Changes: []Row[int]{{Key: "a", Revision: "r"}, {Key: "b", Value: 2, Revision: "s"}}, Cursor: "c"},
	} {
		t.Run(name, func(t *testing.T) {
			want, err := json.Marshal(e)
			require.NoError(t, err)
			message, err := messageOf(e)
			require.NoError(t, err)
			require.Equal(t, "data: "+string(want)+"\nid: c\n\n", string(message))
		})
	}
}

func TestMessageUsesEncodersWithAPointerReceiver(t *testing.T) {
	type account struct{ Balance big.Int }
	message, err := messageOf(Event[account]{State: map[string]account{"a": {*big.NewInt(100)}}})
	require.NoError(t, err)
	require.Contains(t, string(message), `"state":{"a":{"Balance":100}}`)
}

// A colour has no valid zero value.
type colour string

func (c colour) MarshalText() ([]byte, error) {
	if c == "" {
		return nil, errors.New("no colour")
	}
	return []byte(c), nil
}

func TestMessageHasNoValueForADeletedRow(t *testing.T) {
	message, err := messageOf(Event[colour]{Changes: []Row[colour]{{Key: "a", Revision: "r", Deleted: true}}})
	require.NoError(t, err)
	require.Contains(t, string(message), `"changes":[{"key":"a","revision":"r","deleted":true}]`)
}
