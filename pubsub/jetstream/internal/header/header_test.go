package header

import (
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/parley-go/parley/pubsub"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// Decode accepts any text, and what it has read of a message survives another encoding.
func FuzzDecode(f *testing.F) {
	f.Add("delivery=2&h.a=%0A&key=k&offset=7&reason=why&time=1")
	f.Add("offset=x&key=%zz")
	f.Fuzz(func(t *testing.T, text string) {
		var first, second pubsub.DeadLetter
		_ = Decode(text, &first)
		var headers []pubsub.Header
		for name, value := range first.Headers {
			headers = append(headers, pubsub.Header{Name: name, Value: value})
		}
		require.NoError(t, Decode(EncodeMessage(first.Key, headers), &second))
		require.Equal(t, first.Key, second.Key)
		require.Equal(t, first.Headers, second.Headers)
	})
}
