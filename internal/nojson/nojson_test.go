package nojson_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/internal/nojson"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRefuse(t *testing.T) {
	var value struct{ nojson.Refuse }
	_, saving := json.Marshal(value)
	_, direct := value.MarshalJSON()
	_, wrapped := json.Marshal(wrapper{})
	loading := json.Unmarshal([]byte("{}"), &value)
	for _, err := range []error{saving, direct, wrapped, loading, value.UnmarshalJSON(nil)} {
		require.ErrorContains(t, err, "save the values that it was created from")
	}
}

type wrapper struct{}

func (wrapper) MarshalJSON() ([]byte, error) {
	data, err := json.Marshal(nojson.Refuse{})
	return data, errors.Join(err)
}

type withOwnJSON struct{ nojson.Refuse }

func (withOwnJSON) MarshalJSON() ([]byte, error) { return []byte("1"), nil }
func (withOwnJSON) UnmarshalJSON([]byte) error   { return nil }

func TestAnEmbeddingStructKeepsItsOwnJSON(t *testing.T) {
	data, err := json.Marshal(withOwnJSON{})
	require.NoError(t, err)
	require.Equal(t, "1", string(data))
	require.NoError(t, json.Unmarshal(data, &withOwnJSON{}))
}
