package vclock_test

import (
	"encoding"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/parley-go/parley/vclock"
)

func TestEncodingsOfRelease1(t *testing.T) {
	var siblings vclock.Siblings[string]
	siblings.Put("b", parseClock(t, "a=300"), "x")
	siblings.Put("a", vclock.Clock{}, "yz")
	var got strings.Builder
	for _, value := range []encoding.BinaryAppender{
		parseClock(t, `a=3,"b c"=128`), vclock.Dot{Node: "node-1", Counter: 3}, vclock.NewStamp(noon, 7), siblings,
	} {
		data, err := value.AppendBinary(nil)
		require.NoError(t, err)
		inJSON, err := json.Marshal(value)
		require.NoError(t, err)
		fmt.Fprintf(&got, "%T\n\t%x\n\t%s\n", value, data, inJSON)
		if marshaler, ok := value.(encoding.TextMarshaler); ok {
			text, err := marshaler.MarshalText()
			require.NoError(t, err)
			fmt.Fprintf(&got, "\t%s\n", text)
		}
	}
	want, err := os.ReadFile("testdata/release1/encodings.txt")
	require.NoError(t, err)
	require.Equal(t, string(want), got.String())
}
