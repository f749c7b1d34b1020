package jsonerror

import (
	"encoding/json"
	"io"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestErrorsAreTextInJSON(t *testing.T) {
	text, err := json.Marshal([]error{New(`a "b"`), Wrap(io.EOF), Wrap(nil)})
	require.NoError(t, err)
	require.JSONEq(t, `["a \"b\"", "EOF", null]`, string(text))
	require.ErrorIs(t, Wrap(io.EOF), io.EOF)
}
